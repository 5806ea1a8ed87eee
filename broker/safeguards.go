package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A start without the file of properties must not open or delete anything, or stop timers. So the broker compares its
// options with what the store has been running with, and refuses to start if a default would do less. An option that is
// set is never refused. The store's ACLs and the inherited defaults of its topics show most of that, and the property
// with its safeguards has the rest.
//
// The first check reads only the manifest, so a refused start changes nothing. The second one sees what the store has
// taken over from Kafka, or what a node has received from its cluster, and comes before any client is served.
//
// A node that has served is never stopped. Operators add a setting to one node after another, and stopping the nodes
// that still lack it would take the majority away. Such a node enforces the ACLs, and as the leader it keeps the
// retention and runs the timers that it finds.

// safeguards are the options that protect or keep data, and that leave no other trace in the store.
type safeguards struct {
	Authenticates bool `json:"authenticates,omitempty"` // a listener requires a password, a token or a certificate
	Denies        bool `json:"denies,omitempty"`        // what no ACL allows is denied
	// OffsetsMinutes is the retention of committed offsets, if it is longer than the default.
	OffsetsMinutes int64 `json:"offsets_minutes,omitempty"`
	datadir.PointsSafeguard
	// DeleteDelayMs is the time for which unused objects stay in the bucket, if it is longer than the default.
	DeleteDelayMs int64 `json:"delete_delay_ms,omitempty"`
	// Timers is nil if no broker has recorded any, and empty if they were turned off on purpose.
	Timers []oncelog.TimerOptions `json:"timers,omitzero"`
}

// bucketDefault is the default retention of restore points, and the default delay before an object is deleted.
const bucketDefault = 24 * time.Hour

// keptInBucket returns the safeguard for one of those two options.
func keptInBucket(option time.Duration, earlierMs int64) int64 {
	switch {
	case option == 0:
		return earlierMs
	case option > bucketDefault:
		return option.Milliseconds()
	}
	return 0
}

// hasTimerInput reports whether a topic is the input of timers that a broker has been running.
func (s *safeguards) hasTimerInput(t *catalog.TopicInfo) bool {
	if s.Timers == nil { // Earlier releases have left only their mark on the input.
		return t.Config.Extra == ownInput || t.Config.Extra == adoptedInput
	}
	return slices.ContainsFunc(s.Timers, func(o oncelog.TimerOptions) bool { return o.Topic == t.Name })
}

// offsetsForever stands for a retention without a limit.
const offsetsForever = 100 * 365 * 24 * time.Hour

// storeOptions returns the options with which Start opens the store.
func (o *Options) storeOptions() oncelog.Options {
	store := o.Store
	store.OffsetsRetention = cmp.Or(store.OffsetsRetention, offsets.KafkaRetention)
	return store
}

// allowsAll reports whether the options say that every client may do everything.
func (o *AccessOptions) allowsAll() bool { return slices.Contains(o.SuperUsers, anonymous) }

func (o *Listener) authenticates() bool {
	return len(o.SASL) > 0 || (o.TLS != nil && o.TLS.ClientAuth == tls.RequireAndVerifyClientCert)
}

// safeguards returns those of the options. Where the options have only a default, it returns the earlier value.
func (o *Options) safeguards(earlier safeguards) safeguards {
	s := earlier
	isChosen := o.Access.allowsAll()
	for _, l := range o.Listeners {
		isChosen = isChosen || l.Name != "" || l.TLS != nil
	}
	if o.authenticates() || isChosen {
		s.Authenticates = o.authenticates()
	}
	if o.Access.Enforce || o.Access.allowsAll() {
		s.Denies = o.Access.denies()
	}
	if retention := o.Store.OffsetsRetention; retention > offsets.KafkaRetention {
		s.OffsetsMinutes = int64((min(retention, offsetsForever) + time.Minute - 1) / time.Minute)
	} else if retention > 0 {
		s.OffsetsMinutes = 0
	}
	s.PointsMs = keptInBucket(o.Store.Tier.RestorePointRetention, s.PointsMs)
	s.DeleteDelayMs = keptInBucket(o.Store.Tier.DeleteDelay, s.DeleteDelayMs)
	if o.Timers != nil {
		s.Timers = o.Timers
	}
	return s
}

func (o *Options) authenticates() bool {
	return slices.ContainsFunc(o.Listeners, func(l Listener) bool { return l.authenticates() })
}

func (o *AccessOptions) denies() bool { return o.Enforce && !o.AllowWithoutRule }

// checkDir checks the options against a directory that is not open yet.
func (o *Options) checkDir(dir string) error {
	contents, err := catalog.ReadContents(cmp.Or(o.Store.FS, vfs.Machine()), dir)
	if err != nil {
		return nil // Opening the store reports or recovers that, and checkStore follows.
	}
	return o.checkContents(contents, dir)
}

// checkStore checks the options against an open store.
func (o *Options) checkStore(store *oncelog.Store) error {
	return o.checkContents(owner.Inside(store).Catalog().Contents(), store.Dir())
}

// checkContents returns an error if defaults would open, delete or stop something. It names all of them, so that the
// next start succeeds.
func (o *Options) checkContents(c catalog.Contents, dir string) error {
	var (
		stored    safeguards
		rules     []json.RawMessage
		users     map[string]json.RawMessage
		fromKafka kraft.Access
	)
	for name, into := range map[string]any{
		datadir.SafeguardsProperty: &stored, auth.RulesProperty: &rules, auth.UsersProperty: &users, kraft.AccessProperty: &fromKafka,
	} {
		if err := persisted.Decode(name, c.Properties[name], into); err != nil {
			return err
		}
	}
	if c.Properties[datadir.SafeguardsProperty] == "" { // Kafka and earlier releases have left only their users.
		stored.Authenticates = !o.Access.Enforce && len(users)+len(fromKafka.Credentials) > 0
	}
	defaults, err := topicconfig.ReadDefaults(c.Properties[topicconfig.DefaultsProperty])
	if err != nil {
		return err
	}
	defaults.Complete = o.Store.Kafka.DefaultsComplete
	if defaults.Static, err = topicconfig.Parse(o.Topics); err != nil {
		return err
	}

	var problems []string
	kept := o.safeguards(stored)
	hasRules := len(rules)+len(fromKafka.Rules) > 0
	if (hasRules || kept.Denies) && !o.Access.Enforce && !o.Access.allowsAll() {
		problems = append(problems, "the store is protected by ACLs, and without authorizer.class.name every client could do everything: "+
			"start with your file of properties; if the change is meant, set super.users="+anonymous+" (in Go, Access.SuperUsers)")
	} else if kept.Authenticates && !o.authenticates() && !o.Access.denies() {
		problems = append(problems, "the store has users or has required its clients to authenticate, and the listeners would admit every client: "+
			"start with your file of properties; if the change is meant, set super.users="+anonymous+" (in Go, Access.SuperUsers), "+
			"or begin the listener's address with PLAINTEXT://")
	}
	deletes := !o.Store.ReadOnly
	if f := topicconfig.FindForgotten(c.Topics, &defaults); f != nil && deletes {
		problems = append(problems, f.Error())
	}
	if deletes && o.Store.OffsetsRetention == 0 && stored.OffsetsMinutes > 0 {
		problems = append(problems, fmt.Sprintf("the store has been running with offsets.retention.minutes=%d, and the default would now delete committed offsets: "+
			"start with your file of properties; if the change is meant, %s", stored.OffsetsMinutes, offsetsAdvice))
	}
	if deletes {
		problems = slices.Concat(problems, o.forgottenOfBucket(&stored), o.forgottenTimers(&stored, c.Topics))
	}
	if len(problems) > 0 {
		return fmt.Errorf("%w: serve %s: %s", oncelog.ErrInvalidOptions, dir, strings.Join(problems, ". Also, "))
	}
	return nil
}

// forgottenOfBucket returns the problems of defaults that would delete objects of the bucket.
func (o *Options) forgottenOfBucket(stored *safeguards) (problems []string) {
	tier := &o.Store.Tier
	check := func(option time.Duration, storedMs int64, property, field, objects string) {
		if tier.Bucket != nil && option == 0 && storedMs > 0 {
			problems = append(problems, fmt.Sprintf("the store has been running with %s=%d, and the default would now delete %s: "+
				"start with your file of properties; if the change is meant, set %[1]s=%[4]d (in Go, Store.Tier.%s)",
				property, storedMs, objects, bucketDefault.Milliseconds(), field))
		}
	}
	check(tier.RestorePointRetention, stored.PointsMs, "oncelog.tier.checkpoint.retention.ms", "RestorePointRetention", "restore points")
	check(tier.DeleteDelay, stored.DeleteDelayMs, "oncelog.tier.delete.delay.ms", "DeleteDelay", "objects that a backup may need")
	return problems
}

// forgottenTimers returns the problem of an input whose timers would not fire.
func (o *Options) forgottenTimers(stored *safeguards, topics []catalog.TopicInfo) []string {
	i := slices.IndexFunc(topics, func(t catalog.TopicInfo) bool { return stored.hasTimerInput(&t) })
	if o.Timers != nil || i < 0 {
		return nil
	}
	return []string{fmt.Sprintf("the topic %s is an input of timers, and without oncelog.timers none of them would fire: "+
		"start with your file of properties; if the change is meant, set oncelog.timers=none (in Go, Timers to an empty slice that is not nil)",
		topics[i].Name)}
}

const offsetsAdvice = "set offsets.retention.minutes=10080 (in Go, Store.OffsetsRetention)"

// checkFirstBroker returns an error if only programs have used a store, and the broker's default would delete offsets
// that they have kept so far.
func (o *Options) checkFirstBroker(ctx context.Context, store *oncelog.Store) error {
	id, err := store.Property(clusterProperty)
	if err != nil || id != "" || o.Store.OffsetsRetention != 0 || o.Store.ReadOnly {
		return err
	}
	if group, found := owner.Inside(store).Offsets().FindOutlived(ctx); found {
		return fmt.Errorf("%w: serve %s: a program has kept the offsets of the group %q for over seven days, and a broker's default would now delete them: "+
			"keep them with offsets.retention.minutes=%d; if the change is meant, %s",
			oncelog.ErrInvalidOptions, store.Dir(), group, offsetsForever/time.Minute, offsetsAdvice)
	}
	return nil
}

// recordSafeguards stores the safeguards of a leading role, and keeps offsets for as long as they say. A store without
// safeguards and users needs no record. A failure is only logged, because a broker must start on a full disk.
func (r *role) recordSafeguards(ctx context.Context, hasUsers bool) {
	var stored *safeguards
	err := persisted.Load(r.store, datadir.SafeguardsProperty, &stored)
	earlier := *cmp.Or(stored, &safeguards{})
	now := r.options.safeguards(earlier)
	if r.options.Store.OffsetsRetention == 0 {
		owner.Inside(r.store).Offsets().KeepAtLeast(time.Duration(now.OffsetsMinutes) * time.Minute)
	}
	if err == nil && (!reflect.DeepEqual(now, earlier) || (stored == nil && hasUsers)) {
		err = persisted.Save(ctx, r.store, datadir.SafeguardsProperty, now)
	}
	if err != nil && !errors.Is(err, oncelog.ErrReadOnly) && ctx.Err() == nil {
		r.logger.Warn("record the settings that protect the store", "error", err)
	}
}

// adoptTimers makes a leading node without the setting run the timers that its cluster has got since the node started.
func (r *role) adoptTimers() error {
	if r.cluster == nil || r.options.Timers != nil {
		return nil
	}
	var stored safeguards
	if err := persisted.Load(r.store, datadir.SafeguardsProperty, &stored); err != nil {
		return err
	}
	found := slices.DeleteFunc(stored.Timers, func(t oncelog.TimerOptions) bool {
		_, exists := r.store.TopicConfig(t.Topic)
		return !exists
	})
	if len(found) == 0 {
		return nil
	}
	r.logger.Warn("the cluster has timers, so this node runs them without oncelog.timers: restart it with the properties of the other nodes")
	own := *r.options
	own.Timers = found
	r.options = &own
	return nil
}

// enforceFound makes a node without an authorizer enforce the ACLs that its cluster has got since the node started.
func (r *role) enforceFound() (err error) {
	if access := &r.options.Access; r.cluster == nil || access.Enforce || access.allowsAll() || r.acls.Len() == 0 {
		return nil
	}
	var stored safeguards
	if err := persisted.Load(r.store, datadir.SafeguardsProperty, &stored); err != nil {
		return err
	}
	r.logger.Warn("the cluster has ACLs, so this node enforces them without authorizer.class.name: restart it with the properties of the other nodes")
	r.acls, err = auth.LoadAuthorizer(r.store, auth.Policy{Enforce: true, AllowWithoutRule: !stored.Denies})
	return err
}

// admit stops a node that has not served yet if its options do not fit its store, which must be up to date.
func (k *clustered) admit(source *node.Role) error {
	if k.lease.confirmed.Load() != nil {
		return nil
	}
	o := &k.broker.options
	err := o.checkStore(source.Store)
	if err == nil && source.Leads {
		err = o.checkFirstBroker(source.Context, source.Store)
	}
	if errors.Is(err, oncelog.ErrInvalidOptions) {
		k.node.Refuse(err)
	}
	return err
}
