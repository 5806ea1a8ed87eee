package sim

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// changeTopics creates, changes or deletes a topic.
func (h *history) changeTopics() {
	h.alone(func() {
		switch k := h.rng.IntN(4); {
		case len(h.topics) > 0 && k == 0:
			h.deleteTopic(h.topics[h.rng.IntN(len(h.topics))])
		case len(h.topics) > 0 && k == 1:
			h.alterTopic(h.topics[h.rng.IntN(len(h.topics))])
		case len(h.topics) < 3:
			h.createTopic()
		}
	})
}

// recreateTopic deletes a topic at level os and creates it again, so that it reuses the slots
// that are free now. Sometimes the power fails before much of it is on the disk.
func (h *history) recreateTopic() {
	i := slices.IndexFunc(h.topics, func(t *topicModel) bool {
		return t.config.Durability == log.DurabilityOS && !t.uncertain && t.pending == nil
	})
	if i < 0 || h.bare {
		return
	}
	old := h.topics[i]
	h.writeBack()
	h.alone(func() {
		if h.deleteTopic(old); h.dead() || slices.Contains(h.topics, old) {
			return
		}
		t := &topicModel{name: old.name, config: old.config, uncertain: true}
		for _, p := range old.parts {
			t.parts = append(t.parts, newPartition(p.tp, p.config, p.replicated))
		}
		h.create(t)
		for _, p := range t.parts {
			if l, err := h.sys.partition(p.tp); err == nil && !t.uncertain && !h.dead() {
				h.append(p, l, h.plainBatch(p), log.AppendOptions{})
			}
		}
	})
	if h.dead() {
		return
	}
	h.tracef("background")
	h.sys.work()
	if !h.last && !h.dead() && h.chance(0.5) {
		h.disk.CrashIn(0, false)
	}
}

func (h *history) createTopic() {
	name := fmt.Sprintf("t%d", h.rng.IntN(4))
	if h.find(name) != nil {
		return
	}
	t := &topicModel{name: name, config: h.topicConfig(), uncertain: true}
	for i := range t.config.Partitions {
		tp := topic.Partition{Topic: name, Index: int32(i)}
		t.parts = append(t.parts, newPartition(tp, h.logConfig(t.config), h.setup.replicated))
	}
	h.create(t)
}

func (h *history) create(t *topicModel) {
	name := t.name
	h.topics = append(h.topics, t)
	err := h.sys.create(name, t.config)
	h.tracef("create topic %s %+v: %v", name, t.config, err)
	if h.dead() {
		return
	}
	if err != nil && !h.expected(err) {
		h.fail("topic %s is not created: %v", name, err)
	}
	there := slices.Contains(h.sys.topics(), name)
	if err == nil {
		if !there {
			h.fail("topic %s is created and does not exist", name)
		}
		t.uncertain = false
	}
	// After an error it stays uncertain until the store is opened again.
}

func (h *history) deleteTopic(t *topicModel) {
	if t.uncertain {
		return
	}
	t.uncertain = true
	err := h.sys.remove(t.name)
	h.tracef("delete topic %s: %v", t.name, err)
	if h.dead() {
		return
	}
	there := slices.Contains(h.sys.topics(), t.name)
	switch {
	case err == nil && there:
		h.fail("topic %s is deleted and still exists", t.name)
	case err == nil:
		h.topics = slices.DeleteFunc(h.topics, func(o *topicModel) bool { return o == t })
	case !h.expected(err):
		h.fail("topic %s is not deleted: %v", t.name, err)
	case there:
		t.uncertain = false
	default:
		h.fail("topic %s is not deleted (%v), and does not exist", t.name, err)
	}
}

func (h *history) alterTopic(t *topicModel) {
	if t.uncertain || t.pending != nil {
		return
	}
	for _, p := range t.parts {
		if l, err := h.sys.partition(p.tp); err != nil || l.Failed() != nil {
			return
		}
	}
	next := t.config
	next.Partitions = 0
	next.Durability = log.DurabilityOS + log.DurabilityFsync - t.config.Durability
	t.pending = &catalog.TopicConfig{}
	*t.pending = t.config
	t.pending.Durability = next.Durability
	if h.setup.compacting {
		next.Cleanup ^= catalog.CleanupCompact
		t.pending.Cleanup = next.Cleanup
	}
	err := h.sys.alter(t.name, next)
	h.tracef("alter topic %s to %s: %v", t.name, next.Durability, err)
	if h.dead() {
		return
	}
	if err != nil && !h.expected(err) {
		h.fail("topic %s is not altered: %v", t.name, err)
	}
	for _, p := range t.parts {
		l, e := h.sys.partition(p.tp)
		if e != nil {
			continue
		}
		p.config.Durability = l.Config().Durability
		if err == nil && p.config.Durability != next.Durability {
			h.fail("%s has durability %s after the change to %s", p.tp, p.config.Durability, next.Durability)
		}
	}
	if err == nil {
		t.config, t.pending = *t.pending, nil
	}
	h.observeAll()
}
