package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/scram"
	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// kafka returns the options with which the store configures topics. The options count as those of
// the Kafka node that had the directory if they have its id, or say how long records are kept.
func (o *Options) kafka() *oncelog.KafkaOptions {
	_, policy := o.Topics["cleanup.policy"]
	_, retention := o.Topics["retention.ms"]
	return &oncelog.KafkaOptions{Defaults: o.Topics, DefaultsComplete: policy || retention, NodeID: o.NodeID, TakeOver: o.TakeOver}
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

// node returns the id of the broker. Virtual brokers have the ids that follow.
func (b *Broker) node() int32 { return int32(*b.options.NodeID) }

// takeOver gives the broker what a Kafka node left in the store: its id, rules and users. It runs
// before any client is served.
func (b *Broker) takeOver(ctx context.Context) error {
	if b.options.NodeID == nil {
		id, err := storedNode(b.store)
		if err != nil {
			return err
		}
		b.options.NodeID = &id
	}
	if err := b.takeAccess(ctx); err != nil {
		return fmt.Errorf("take over Kafka's access rules and users: %w", err)
	}
	if err := b.checkProtection(); err != nil {
		return err
	}
	return b.checkLost(ctx)
}

// checkLost logs once that a repair has lost the access rules and users. It returns an error instead
// if the options ask for rules, and what these protected would be open.
func (b *Broker) checkLost(ctx context.Context) error {
	if lost, err := b.store.Property(kraft.AccessLostProperty); err != nil || lost == "" {
		return err
	}
	const what = "a repair has made the manifest anew, so that all stored access rules and users are lost"
	if o := &b.options.Access; o.Enforce && o.AllowWithoutRule {
		return fmt.Errorf("%w: %s, and with allow.everyone.if.no.acl.found=true all that they protected would be open: "+
			"restore a backup, or start once with false and make the rules again", oncelog.ErrInvalidOptions, what)
	}
	b.logger.Warn(what + ": make them again, if there were any")
	if err := b.store.SetProperty(ctx, kraft.AccessLostProperty, ""); !errors.Is(err, oncelog.ErrReadOnly) {
		return err
	}
	return nil
}

// checkProtection returns an error if the options ask for access rules, and what those of the Kafka
// node protected would be open. It logs rules that nothing enforces.
func (b *Broker) checkProtection() error {
	state, err := b.store.Property(kraft.StateProperty)
	if err != nil {
		return err
	}
	refuse := func(why, remedy string) error {
		return fmt.Errorf("%w: the access rules of the Kafka node %s, and with allow.everyone.if.no.acl.found=true all that they protected would be open: "+
			"%s, or start without them with oncelog.take.over=never", oncelog.ErrInvalidOptions, why, remedy)
	}
	o, rules := &b.options.Access, len(b.access.rules.Load().list)
	switch {
	case o.Enforce && o.AllowWithoutRule && state == kraft.Pending:
		return refuse("are not known", "name the directory that has "+kraft.Dir+" in metadata.log.dir")
	case o.Enforce && o.AllowWithoutRule && state == kraft.Withheld && rules == 0:
		return refuse("were not taken over", "take them with oncelog.take.over=force")
	case !o.Enforce && rules > 0:
		b.logger.Warn("the directory has access rules, but they protect nothing: every client may do everything. Set authorizer.class.name to enforce them", "access_rules", rules)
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

// takeAccess adds the rules and users that the store has taken over to the broker's. After a crash
// it begins again; no client has changed them in between. A user that exists here stays as it is.
func (b *Broker) takeAccess(ctx context.Context) error {
	var theirs *kraft.Access
	if err := loadProperty(b.store, kraft.AccessProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	err := b.access.change(ctx, func(list []rule) []rule {
		for _, r := range theirs.Rules {
			list = append(list, rule{Kind: kmsg.ACLResourceType(r.Resource), Pattern: kmsg.ACLResourcePatternType(r.Pattern), Name: r.Name,
				User: r.Principal, Host: r.Host, Operation: kmsg.ACLOperation(r.Operation), Permission: kmsg.ACLPermissionType(r.Permission)})
		}
		return list
	})
	if err != nil {
		return err
	}
	moved := passwords{}
	for _, c := range theirs.Credentials {
		m, known := scramByNumber[c.Mechanism]
		if !known {
			b.logger.Warn("a password of Kafka has an unknown mechanism, and was not taken over", "user", c.User, "mechanism", c.Mechanism)
			continue
		}
		if moved[c.User] == nil {
			moved[c.User] = credentials{}
		}
		moved[c.User][m.Name] = scram.Credential{Salt: c.Salt, Iterations: int(c.Iterations), StoredKey: c.StoredKey, ServerKey: c.ServerKey}
	}
	err = b.users.change(ctx, func(all passwords) bool {
		for name, c := range moved {
			if all[name] == nil {
				all[name] = c
			}
		}
		return len(moved) > 0
	})
	if err != nil {
		return err
	}
	return b.store.SetProperty(ctx, kraft.AccessProperty, "")
}
