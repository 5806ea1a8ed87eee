package share

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/log"
)

// Reset says where a group begins in a partition in which it has no progress.
type Reset uint8

// The places to begin at.
const (
	ResetLatest Reset = iota
	ResetEarliest
	ResetByDuration // at the first record or marker that is not older than Config.ResetAge
)

// Config is the configuration of a group. The coordinator does not store it. A zero field means the default.
type Config struct {
	LockDuration    time.Duration
	DeliveryLimit   int
	LocksMax        int // offsets between the start and the last delivered record of a partition
	UnfinishedMax   int // held, delayed and waiting records of a partition at which a queue takes no new ones
	Isolation       log.Isolation
	Reset           Reset
	ResetAge        time.Duration
	NoRenew         bool
	DeadLetterTopic string // "": none, or for a queue the default of each topic
	DeadLetterCopy  bool   // a letter has the key and the value of its record

	lettersOfQueue   bool // the letters may be the only copies of a queue's jobs, so the policy cannot refuse them
	lettersByDefault bool // no queue has named DeadLetterTopic; only a Partition sets this
}

// DefaultLetterTopic returns the name of the topic for the dead letters of a queue that names none.
func DefaultLetterTopic(topic string) string { return topic + ".failed" }

// Defaults of Config, the same as Kafka's, and its limits.
const (
	DefaultLockDuration  = 30 * time.Second
	DefaultDeliveryLimit = 5
	DefaultLocksMax      = 2000

	DeliveryLimitMax = math.MaxInt16
	LocksMaxMax      = 10_000
)

// The default of Config.UnfinishedMax, and its limit.
const (
	DefaultUnfinishedMax = 10_000
	UnfinishedMaxMax     = 100_000
)

// over returns c with the fields of base where its own are zero.
func (c Config) over(base Config) Config {
	return Config{
		LockDuration: cmp.Or(c.LockDuration, base.LockDuration), DeliveryLimit: cmp.Or(c.DeliveryLimit, base.DeliveryLimit),
		LocksMax: cmp.Or(c.LocksMax, base.LocksMax), Isolation: cmp.Or(c.Isolation, base.Isolation),
		Reset: cmp.Or(c.Reset, base.Reset), ResetAge: cmp.Or(c.ResetAge, base.ResetAge), NoRenew: c.NoRenew || base.NoRenew,
		DeadLetterTopic: cmp.Or(c.DeadLetterTopic, base.DeadLetterTopic), DeadLetterCopy: c.DeadLetterCopy || base.DeadLetterCopy,
		UnfinishedMax: cmp.Or(c.UnfinishedMax, base.UnfinishedMax),
	}
}

var defaults = Config{LockDuration: DefaultLockDuration, DeliveryLimit: DefaultDeliveryLimit, LocksMax: DefaultLocksMax,
	UnfinishedMax: DefaultUnfinishedMax}

func (c *Config) validate() error {
	switch {
	case c.LockDuration < 0 || c.ResetAge < 0:
		return fmt.Errorf("%w: a duration is negative", ErrConfig)
	case c.DeliveryLimit < 0 || c.DeliveryLimit > DeliveryLimitMax:
		return fmt.Errorf("%w: the delivery limit is %d, and must be between 1 and %d", ErrConfig, c.DeliveryLimit, DeliveryLimitMax)
	case c.LocksMax < 0 || c.LocksMax > LocksMaxMax:
		return fmt.Errorf("%w: the limit of locks is %d, and must be between 1 and %d", ErrConfig, c.LocksMax, LocksMaxMax)
	}
	return nil
}

// Policy is how a broker configures all groups.
type Policy struct {
	// Config returns the configuration of a group. Every operation calls it, so it must be fast.
	Config func(group string) Config
	// DeadLetters checks or creates a dead-letter topic before letters are written; nil: no check. After an
	// ErrDeadLetterTopic the records are archived without letters. After other errors it is called again.
	DeadLetters func(ctx context.Context, group, topic string) error
}

// SetPolicy replaces the policy.
func (c *Coordinator) SetPolicy(p Policy) { c.policy.Store(&p) }

// attachment stands for the open queues of a group.
type attachment struct {
	config Config
	alone  Config // what applies to the group without a policy; every operation on a record asks for it
	queues int
}

// over returns the configuration that applies to the group if base applies without its queues.
func (a *attachment) over(base Config) Config {
	config := a.config.over(base)
	config.DeadLetterTopic = a.config.DeadLetterTopic // letterJob.target asks the policy for its own
	config.DeadLetterCopy, config.lettersOfQueue = true, true
	return config
}

// Attach registers an open queue of a group until detach is called. The fields that are set in config
// override the policy, every record that the group gives up gets a letter with its copy, and Alter and Delete refuse
// the group.
//
// Errors: ErrInvalidGroup; ErrConfig, also if another open queue has set a field to another value.
func (c *Coordinator) Attach(group string, config Config) (detach func(), err error) {
	if err := cmp.Or(checkGroup(group), config.validate()); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.attachments()[group]
	if config.over(a.config) != a.config.over(config) {
		return nil, fmt.Errorf("%w: group %q has an open queue with other settings; use the same for all its queues", ErrConfig, group)
	}
	a.config = config.over(a.config)
	a.alone = a.over(defaults)
	a.queues++
	c.setAttachmentLocked(group, a)
	c.worker.wake() // letters may have waited for a configuration
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		a := c.attachments()[group]
		a.queues--
		c.setAttachmentLocked(group, a)
	}), nil
}

// attachments returns a map that is never modified.
func (c *Coordinator) attachments() map[string]attachment {
	if m := c.attached.Load(); m != nil {
		return *m
	}
	return nil
}

func (c *Coordinator) setAttachmentLocked(group string, a attachment) {
	m := map[string]attachment{}
	maps.Copy(m, c.attachments())
	if m[group] = a; a.queues == 0 {
		delete(m, group)
	}
	c.attached.Store(&m)
}

// Attached returns the number of open queues of a group.
func (c *Coordinator) Attached(group string) int { return c.attachments()[group].queues }

// Config returns the configuration that applies to a group, with the defaults filled in.
func (c *Coordinator) Config(group string) Config {
	config, _ := c.config(group, true)
	return config
}

// config is Config, and reports whether it is known to be that of the group. A policy answers for every
// name, also for a closed queue with other settings, so it counts only for a group that the broker has served.
func (c *Coordinator) config(group string, served bool) (config Config, known bool) {
	a, open := c.attachments()[group]
	p := c.policy.Load()
	hasPolicy := p != nil && p.Config != nil
	switch {
	case hasPolicy && open:
		return a.over(p.Config(group).over(defaults)), true
	case hasPolicy:
		return p.Config(group).over(defaults), served
	case open:
		return a.alone, true
	}
	return defaults, false
}

func checkGroup(group string) error {
	if group == "" || len(group) > staterecord.GroupBytesMax {
		return fmt.Errorf("%w: it has %d bytes, and must have between 1 and %d", ErrInvalidGroup, len(group), staterecord.GroupBytesMax)
	}
	return nil
}
