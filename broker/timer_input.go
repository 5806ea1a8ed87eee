package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/timers"
)

// The broker's default retention would delete timers that wait in their input while the timers are stopped. So an input
// without a retention.ms of its own gets -1, and the broker deletes what the timers have handled. That setting also protects
// the input while a node without these timers leads, which a limit in memory would not.
//
// TopicConfig.Extra marks such an input, because an operator may have chosen -1 in order to keep all records.
const (
	ownInput     = "oncelog.timers"         // The broker has created it, and deletes handled records at its next check.
	adoptedInput = "oncelog.timers.adopted" // It existed before, and keeps handled records for the default retention.
)

const oneInputPartition = "the topic is an input of timers (oncelog.timers), which has one partition; for more, add another input"

func isManagedInput(c *oncelog.TopicConfig) bool {
	return (c.Extra == ownInput || c.Extra == adoptedInput) && c.RetentionAge == 0
}

// liftRetention gives an input the settings that hide the broker's default retention, unless it has its own.
func liftRetention(s *topicconfig.Settings) {
	configs := map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}
	maps.Copy(configs, s.Configs)
	s.Configs = configs
}

// changeManagedInput applies a client's change to the settings of an input. If the client sets retention.ms, even to -1,
// the input loses its mark, and that setting alone decides.
func changeManagedInput(c *oncelog.TopicConfig, s *topicconfig.Settings, change func(*topicconfig.Settings) error) error {
	delete(s.Configs, "retention.ms")
	if err := change(s); err != nil {
		return err
	}
	if s.Configs["retention.ms"] != "" {
		c.Extra = ""
	} else {
		liftRetention(s)
	}
	return nil
}

func (o *Options) isTimerInput(name string) bool {
	return slices.ContainsFunc(o.Timers, func(t oncelog.TimerOptions) bool { return t.Topic == name })
}

// timerConfigs returns the settings that timers need in their input or their table, and nil for any other topic.
func (o *Options) timerConfigs(name string) map[string]string {
	if o.isTimerInput(name) {
		return map[string]string{"cleanup.policy": "delete", "message.timestamp.type": "LogAppendTime"}
	}
	if input, isTable := strings.CutSuffix(name, timers.PendingSuffix); isTable && o.isTimerInput(input) {
		return map[string]string{"cleanup.policy": "compact"}
	}
	return nil
}

// heldTimerConfigs returns those of timerConfigs that are in effect. Only a client's explicit request corrects the others,
// because a change of the cleanup policy can delete records.
func (r *role) heldTimerConfigs(name string, s *topicconfig.Settings) map[string]string {
	held := r.options.timerConfigs(name)
	maps.DeleteFunc(held, func(key, value string) bool { return s.Values(topicconfig.Find(key), r.defaults())[0].Text != value })
	return held
}

// replaceConfigs is Settings.Replace, except that it adds the settings that timers need, and refuses other values for them.
func (r *role) replaceConfigs(s *topicconfig.Settings, texts, needed map[string]string) error {
	for key, value := range needed {
		if _, isSet := texts[key]; !isSet {
			texts[key] = value
		}
	}
	if err := s.Replace(texts, r.defaults()); err != nil {
		return err
	}
	for key, value := range needed {
		if s.Configs[key] != value {
			return refusal.New(errorcode.PolicyViolation, fmt.Sprintf("the topic belongs to timers (oncelog.timers), which need %s=%s", key, value))
		}
	}
	return nil
}

// timerInput returns the declaration of an input. The broker's defaults may have several partitions or compaction.
func (o *Options) timerInput(name string) DeclaredTopic {
	t := DeclaredTopic{Name: name, Configs: o.timerConfigs(name)}
	if i := slices.IndexFunc(o.Declared, func(d DeclaredTopic) bool { return d.Name == name }); i >= 0 {
		maps.Copy(t.Configs, o.Declared[i].Configs)
		t.Partitions = o.Declared[i].Partitions
	}
	t.Partitions = cmp.Or(t.Partitions, 1)
	return t
}

// prepareTimerInput creates an input unless it exists, and makes it independent of the defaults that would harm it.
func (r *role) prepareTimerInput(ctx context.Context, name string) error {
	mark := adoptedInput
	if _, found := r.store.TopicConfig(name); !found {
		input := r.options.timerInput(name)
		if err := r.declareOne(ctx, &input); err != nil {
			return err
		}
		mark = ownInput
	}
	if info, err := r.store.Topic(name); err != nil || !r.inheritsDefaults(&info) {
		return err
	}
	return r.store.ChangeTopic(ctx, name, func(c *oncelog.TopicConfig) error {
		info, err := r.store.Topic(name)
		if err != nil || !r.inheritsDefaults(&info) { // A client has changed it meanwhile.
			return err
		}
		s := settingsOf(&info)
		maps.Copy(s.Configs, r.heldTimerConfigs(name, &s))
		if inheritsRetention(&info) {
			liftRetention(&s)
			c.Extra = cmp.Or(c.Extra, mark)
		}
		return s.Apply((*topicconfig.Config)(c), r.defaults())
	})
}

// inheritsDefaults reports whether a default of the broker deletes the records of an input, or could begin to compact it.
func (r *role) inheritsDefaults(t *oncelog.TopicInfo) bool {
	return inheritsRetention(t) || (t.Config.Cleanup == oncelog.CleanupDelete && settingsOf(t).Configs["cleanup.policy"] == "")
}

// inheritsRetention reports whether a default of the broker deletes the records of a topic.
func inheritsRetention(t *oncelog.TopicInfo) bool {
	c := &t.Config
	own := settingsOf(t).Configs
	bySize := c.RetentionBytes > 0 && own["retention.bytes"] == ""
	return c.Cleanup == oncelog.CleanupDelete && own["retention.ms"] == "" && (c.RetentionAge > 0 || bySize)
}

// timerPosition is the offset up to which timers have handled the input with an id. Its commit may not be durable yet.
type timerPosition struct {
	input  oncelog.TopicID
	offset int64
}

// tendTimerInput checks an input as often as the store applies retention, until the role ends.
func (r *role) tendTimerInput(name string, handled *atomic.Pointer[timerPosition]) {
	for wait.Sleep(r.ending, cmp.Or(r.options.Store.RetentionInterval, catalog.DefaultRetentionInterval)) == nil {
		err := r.prepareTimerInput(r.ending, name)
		if at := handled.Load(); err == nil && at != nil {
			err = r.trimTimerInput(r.ending, name, *at)
		}
		if err != nil && r.ending.Err() == nil && !errors.Is(err, oncelog.ErrNotLeader) {
			r.logger.Warn("the handled records in the input of timers stay until the next check", "topic", name, "error", err)
		}
	}
}

// trimTimerInput deletes the handled records of an input that has its mark.
func (r *role) trimTimerInput(ctx context.Context, name string, handled timerPosition) error {
	info, err := r.store.Topic(name)
	if err != nil || !isManagedInput(&info.Config) || info.ID != handled.input {
		return err
	}
	input := oncelog.TopicPartition{Topic: name}
	// The group's offset is durable, but an operator may have moved it. So a record must be below both offsets.
	committed, err := r.store.Groups().Fetch(ctx, nil, timers.Group(name), []oncelog.TopicPartition{input}, false)
	if err != nil {
		return err
	}
	below := min(handled.offset, committed[0].Offset)
	p, err := r.store.Find(input)
	if err != nil {
		return err
	}
	if info.Config.Extra == adoptedInput {
		kept, err := r.firstRetained(p)
		if err != nil {
			return fmt.Errorf("search by time: %w", err)
		}
		below = min(below, kept)
	}
	at, err := p.Offsets()
	if err == nil && below > at.LogStart {
		_, err = p.DeleteRecords(ctx, below)
	}
	return err
}

// firstRetained returns the offset of the first record that is younger than the broker's default retention.
func (r *role) firstRetained(p *oncelog.Partition) (int64, error) {
	var standard topicconfig.Config
	if err := new(topicconfig.Settings).Apply(&standard, r.defaults()); err != nil || standard.RetentionAge == 0 {
		return 0, err
	}
	at, err := p.Offsets()
	if err != nil {
		return 0, err
	}
	found, err := p.OffsetForTime(owner.Inside(r.store).Clock().Cutoff(standard.RetentionAge).Certain, oncelog.ReadUncommitted)
	if found.Offset < 0 {
		return at.HighWatermark, err
	}
	return found.Offset, err
}
