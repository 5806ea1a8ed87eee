package oncelog

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/takeover"
)

// KafkaOptions makes a store configure its topics as a Kafka node does. See Store.Configure.
type KafkaOptions struct {
	// Defaults are the configurations of topics that do not set them, by Kafka's names, such as
	// "retention.ms": what server.properties has for that. See TopicDefaults.
	Defaults map[string]string
	// DefaultsComplete says that Kafka's own defaults are right for what Defaults lacks. Without
	// it they remove nothing from topics that were taken over: the node may have had others.
	DefaultsComplete bool
	// NodeID, if it is not nil, is the node.id that goes with Defaults. It counts as DefaultsComplete
	// unless the directory has another id.
	NodeID   *int
	TakeOver TakeOver
}

// TakeOver says when the metadata of the Kafka node that had the directory is taken over.
type TakeOver int

// The choices for taking over.
const (
	// TakeOverAuto takes it once, if it is complete, and if the directory came straight from Kafka
	// to a release that can do this. If the directory goes back to Kafka and returns, topics get the
	// configurations that Kafka has changed.
	TakeOverAuto = TakeOver(takeover.Auto)
	// TakeOverForce also takes it into a directory that was in use before, and also if its last
	// records are torn. Rules, users, quotas and group configurations are added again only if Kafka has
	// changed some; what was set here stays.
	TakeOverForce = TakeOver(takeover.Force)
	// TakeOverNever leaves it, and TakeOverAuto then leaves it too.
	TakeOverNever = TakeOver(takeover.Never)
)

// Configure sets the defaults of topics, and takes over what the metadata log of a Kafka node has
// (see Options.MetadataDir): the configurations of its topics, its dynamic defaults, and for the
// broker its ACLs, SCRAM users, quotas and group configurations. After a crash all of that has
// happened, or nothing. Options.Logger gets what was taken, and what is not known.
//
// Nothing is removed from a topic whose configuration is not known; see TopicInfo.Cleanup. A
// read-only store takes nothing over. Prefer Options.Kafka: until Configure is called, retention
// follows the defaults of the last time.
//
// Errors: ErrInvalidConfig; with TakeOverForce the reason why the metadata cannot be read; those
// of CreateTopic.
func (s *Store) Configure(ctx context.Context, o KafkaOptions) error {
	if err := s.leads(); err != nil {
		return err
	}
	return s.configure(ctx, o)
}

// configure writes nothing in a store that is read-only or follows.
func (s *Store) configure(ctx context.Context, o KafkaOptions) error {
	if o.TakeOver < TakeOverAuto || o.TakeOver > TakeOverNever {
		return fmt.Errorf("%w: TakeOver is %d, want TakeOverAuto, TakeOverForce or TakeOverNever", ErrInvalidConfig, o.TakeOver)
	}
	if err := wait.Lock(ctx, &s.topicsMu); err != nil {
		return err
	}
	defer s.topicsMu.Unlock()
	d, err := s.storedDefaults()
	if err != nil {
		return err
	}
	d.Static, d.Complete = o.Defaults, o.DefaultsComplete || o.NodeID != nil && takeover.IsNode(s.catalog, *o.NodeID)
	plan := &takeover.Plan{Defaults: d}
	if !s.options.ReadOnly && !s.follows {
		if plan, err = s.planTakeOver(ctx, takeover.Mode(o.TakeOver), plan); err != nil {
			return err
		}
	}
	c := &configuring{defaults: plan.Defaults, settings: plan.Settings, properties: plan.Properties}
	if err := s.reconfigure(ctx, c); err != nil {
		return err
	}
	s.catalog.AnnounceCompaction()
	if logger := s.options.Logger; logger != nil && !s.follows {
		plan.Report(logger, s.catalog.Topics(), &c.defaults)
	}
	return nil
}

// planTakeOver reads the metadata. If ctx ends first, that continues in the background.
func (s *Store) planTakeOver(ctx context.Context, mode takeover.Mode, plan *takeover.Plan) (*takeover.Plan, error) {
	prepare := func() error { return plan.Prepare(s.catalog, mode) }
	if s.options.Manual { // on this goroutine, so that simulations are deterministic
		return plan, prepare()
	}
	_, err := wait.Run(ctx, prepare)
	return plan, err
}
