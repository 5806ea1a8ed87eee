package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// kafka returns the options with which the store configures topics. The options count as those of
// the Kafka node that had the directory if they have its id, or say how long records are kept. The
// number of a node of a cluster shows nothing: every start has one, and each leader another.
func (o *Options) kafka() *oncelog.KafkaOptions {
	_, policy := o.Topics["cleanup.policy"]
	_, retention := o.Topics["retention.ms"]
	kafka := &oncelog.KafkaOptions{Defaults: o.Topics, DefaultsComplete: policy || retention, TakeOver: o.TakeOver}
	if o.Cluster == nil {
		kafka.NodeID = o.NodeID
	}
	return kafka
}

// nodeMax leaves ids for virtual brokers.
const nodeMax = math.MaxInt32 - virtualBrokersMax

// checkKafka checks the options that a Kafka node has too.
func (o *Options) checkKafka() error {
	if _, err := topicconfig.Parse(o.Topics); err != nil {
		return fmt.Errorf("%w: Topics: %w", oncelog.ErrInvalidOptions, err)
	}
	if o.NodeID != nil && (*o.NodeID < 0 || *o.NodeID > nodeMax) {
		return fmt.Errorf("%w: NodeID is %d, want 0 to %d", oncelog.ErrInvalidOptions, *o.NodeID, nodeMax)
	}
	return nil
}

// takeOver gives the broker what a Kafka node left in the store: its id, rules, users, quotas and group
// configurations. It runs before any client is served.
func (r *role) takeOver(ctx context.Context) error {
	if r.options.NodeID == nil {
		id, err := storedNode(r.store)
		if err != nil {
			return err
		}
		r.options.NodeID = &id
	}
	if err := auth.TakeOver(ctx, r.acls, r.users, r.logger); err != nil {
		return fmt.Errorf("take over Kafka's ACLs and users: %w", err)
	}
	if err := r.quotas.takeOver(ctx, r.logger); err != nil {
		return fmt.Errorf("take over Kafka's quotas: %w", err)
	}
	if err := r.groupConfigs.takeOver(ctx, r.store, r.logger); err != nil {
		return fmt.Errorf("take over Kafka's group configurations: %w", err)
	}
	if err := r.checkProtection(); err != nil {
		return err
	}
	return r.checkLost(ctx)
}

// checkLost logs once that a repair has lost the ACLs and users. It returns an error instead
// if the options ask for rules, and what these protected would be open.
func (r *role) checkLost(ctx context.Context) error {
	if lost, err := r.store.Property(kraft.AccessLostProperty); err != nil || lost == "" {
		return err
	}
	const what = "a repair has made the manifest anew, so that all stored ACLs and users are lost"
	if o := &r.options.Access; o.Enforce && o.AllowWithoutRule {
		return fmt.Errorf("%w: %s, and with allow.everyone.if.no.acl.found=true all that they protected would be open: "+
			"move the directory aside and restore a backup, or start once with false and make the rules again", oncelog.ErrInvalidOptions, what)
	}
	r.logger.Warn(what + ": make them again, if there were any")
	if err := r.store.SetProperty(ctx, kraft.AccessLostProperty, ""); !errors.Is(err, oncelog.ErrReadOnly) {
		return err
	}
	return nil
}

// checkProtection returns an error if the options ask for ACLs, and what those of the Kafka
// node protected would be open.
func (r *role) checkProtection() error {
	state, err := r.store.Property(kraft.StateProperty)
	if err != nil {
		return err
	}
	refuse := func(why, remedy string) error {
		return fmt.Errorf("%w: the ACLs of the Kafka node %s, and with allow.everyone.if.no.acl.found=true all that they protected would be open: "+
			"%s, or start without them with oncelog.take.over=never", oncelog.ErrInvalidOptions, why, remedy)
	}
	o, rules := &r.options.Access, r.acls.Len()
	switch {
	case o.Enforce && o.AllowWithoutRule && state == kraft.Pending:
		return refuse("are not known", "name the directory that has "+kraft.Dir+" in metadata.log.dir")
	case o.Enforce && o.AllowWithoutRule && state == kraft.Withheld && rules == 0:
		return refuse("were not taken over", "take them with oncelog.take.over=force")
	}
	return nil
}

// storedNode returns the id of the Kafka node that had the directory, and otherwise 1.
func storedNode(store *oncelog.Store) (int, error) {
	text, err := store.Property(kraft.NodeProperty)
	if err != nil || text == "" {
		return 1, err
	}
	id, err := strconv.Atoi(text)
	if err != nil || id < 0 || id > nodeMax {
		return 0, fmt.Errorf("%w: the directory has the node.id %q; set one from 0 to %d", oncelog.ErrInvalidOptions, text, nodeMax)
	}
	return id, nil
}
