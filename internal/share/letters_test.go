package share_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var deadLetters = oncelog.TopicPartition{Topic: "dlq.jobs"}

func (r *rig) letters() (list []string) {
	r.each(deadLetters, func(record *batch.Record) {
		text := fmt.Sprintf("%s=%s", record.Key, record.Value)
		for name, value := range record.Headers.All() {
			text += fmt.Sprintf(" %s:%s", strings.TrimPrefix(string(name), "__dlq.errors."), value)
		}
		list = append(list, text)
	})
	return list
}

// failing returns a rig in which offset 0 was rejected, and offset 2 has used up its deliveries.
func failing(t *testing.T, copies bool) *rig {
	r := manual(t, share.Config{DeliveryLimit: 2, DeadLetterTopic: deadLetters.Topic, DeadLetterCopy: copies})
	r.produce(3)
	r.want(alice, 3, "[{0 2 1}]")
	r.ack(alice, 0, 2, share.Reject, share.Accept, share.Release)
	r.want(alice, 3, "[{2 2 2}]")
	r.ack(alice, 2, 2, share.Release)
	r.wantProgress(0, 2)
	return r
}

// TestLetters_ExactlyOnce loses the power, or the process, at every operation on files.
func TestLetters_ExactlyOnce(t *testing.T) {
	want := []string{
		"k0=0 topic:jobs partition:0 offset:0 group:g delivery.count:1 message:Offset rejected by client.",
		"k2=2 topic:jobs partition:0 offset:2 group:g delivery.count:2 message:Offset delivery count exceeded the threshold.",
	}
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		r := failing(t, true)
		r.must(r.store.CreateTopic(r.ctx, deadLetters.Topic, oncelog.TopicConfig{Durability: level}))
		var crashes []*oncelog.MemFS
		crash := func(faultfs.Op) error {
			crashes = append(crashes, r.mem.CrashClone(vfs.CrashOptions{}), r.mem.KillClone())
			return nil
		}
		r.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind != faultfs.Write && op.Kind != faultfs.Sync {
				return nil
			}
			return crash(op)
		}})
		r.must(r.partition().WriteLetters(r.ctx))
		r.fs.SetPlan(faultfs.Plan{})
		r.must(crash(faultfs.Op{}))
		for i, mem := range crashes {
			r.open(mem)
			r.want(bob, 9, "[]")
			r.store.Work(r.ctx)
			r.wantProgress(3, 0)
			if got := r.letters(); !slices.Equal(got, want) {
				t.Fatalf("%v, crash %d: the letters are %q", level, i, got)
			}
			r.must(r.store.Close(r.ctx))
		}
	}
}

func TestLetters_HeadersOnly(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		r := failing(t, deleted)
		r.must(r.store.CreateTopic(r.ctx, deadLetters.Topic, oncelog.TopicConfig{}))
		if deleted {
			p, err := r.store.Find(jobs)
			r.must(err)
			_, err = p.DeleteRecords(r.ctx, 3)
			r.must(err)
		}
		r.store.Work(r.ctx)
		if got := r.letters(); len(got) != 2 || !strings.HasPrefix(got[1], "= topic:jobs") || r.shares.Stats().DeadLetters != 2 {
			t.Errorf("the letters are %q", got)
		}
	}
}

// TestLetters_NoTopic: as in Kafka, the queue goes on.
func TestLetters_NoTopic(t *testing.T) {
	r := failing(t, false)
	r.store.Work(r.ctx)
	r.wantProgress(3, 0)
	reported := slices.ContainsFunc(r.events, func(e oncelog.Event) bool {
		return e.Kind == oncelog.EventDeadLettersLost && e.Count == 2 && errors.Is(e.Err, share.ErrDeadLetterTopic)
	})
	if s := r.shares.Stats(); !reported || s.DeadLettersFailed != 2 {
		t.Errorf("the totals are %+v, and the events %v", s, r.events)
	}
}

// TestLetters_WaitForConfiguration: the dead-letter topic of a queue is not known until it is opened again,
// even if a broker has a policy for all groups.
func TestLetters_WaitForConfiguration(t *testing.T) {
	r := failing(t, false)
	r.must(r.store.CreateTopic(r.ctx, deadLetters.Topic, oncelog.TopicConfig{}))
	r.powerLoss()
	r.shares.SetPolicy(share.Policy{Config: func(string) share.Config { return share.Config{} }})
	r.wantProgress(0, 2)
	r.store.Work(r.ctx)
	r.wantProgress(0, 2)
	_, err := r.shares.Attach("g", r.config)
	r.must(err)
	r.store.Work(r.ctx)
	if got := r.letters(); len(got) != 2 {
		t.Errorf("the letters are %q", got)
	}
}

// withQueue returns a rig with a broker's policy that allows no dead-letter topic, and an open queue that has one.
func withQueue(t *testing.T, deadLetterTopic string) (r *rig, detach func()) {
	r = manual(t, share.Config{})
	r.shares.SetPolicy(share.Policy{
		Config:      func(string) share.Config { return r.config },
		DeadLetters: func(context.Context, string, string) error { return share.ErrDeadLetterTopic },
	})
	detach, err := r.shares.Attach("g", share.Config{DeadLetterTopic: deadLetterTopic, DeadLetterCopy: true})
	r.must(err)
	return r, detach
}

// rejectFirst rejects the first available record as a queue does.
func (r *rig) rejectFirst() {
	offset, _, err := r.partition().Next(r.ctx)
	r.must(err)
	_, _, err = r.partition().AcquireOne(alice, offset, []share.Span{{First: offset, Last: offset}})
	r.must(err)
	r.ack(alice, offset, offset, share.Reject)
}

// TestLetters_QueueClosed: the letters that a queue leaves behind go to its topic, whatever a broker allows, and
// also if the broker serves the group.
func TestLetters_QueueClosed(t *testing.T) {
	for _, served := range []bool{false, true} {
		r, detach := withQueue(t, deadLetters.Topic)
		r.must(r.store.CreateTopic(r.ctx, deadLetters.Topic, oncelog.TopicConfig{}))
		r.produce(1)
		if r.rejectFirst(); served {
			r.want(bob, 9, "[]")
		}
		detach()
		r.store.Work(r.ctx)
		if got := r.letters(); len(got) != 1 {
			t.Errorf("served: %v: the letters are %q, and the events %v", served, got, r.events)
		}
		if r.produce(1); served { // now the broker's configuration applies, which has no such topic
			r.rejectFirst()
			r.wantProgress(2, 0)
		}
	}
}

// TestLetters_OwnTopic: another queue of the group may read the dead-letter topic. What it rejects must not return.
func TestLetters_OwnTopic(t *testing.T) {
	r, _ := withQueue(t, jobs.Topic)
	r.produce(1)
	r.rejectFirst()
	r.store.Work(r.ctx)
	r.wantProgress(1, 0)
	r.wantLetterIn("jobs.failed")
}

// wantLetterIn checks that a topic has one record, which is the copy of the first job.
func (r *rig) wantLetterIn(topic string) {
	r.Helper()
	var values []string
	r.must(r.store.ReadTopic(r.ctx, topic, func(letter *oncelog.Record) error {
		values = append(values, string(letter.Value))
		return nil
	}))
	if len(values) != 1 || values[0] != "0" {
		r.Errorf("%s has the values %q, want that of the first job", topic, values)
	}
}

// TestLetters_QueueWithBrokersTopic: a queue that names no topic uses that of the broker only if that loses no job.
func TestLetters_QueueWithBrokersTopic(t *testing.T) {
	for _, c := range []struct {
		configured string
		refusal    error
		want       string
	}{
		{"dlq", nil, "dlq"},
		{"dlq", share.ErrDeadLetterTopic, "jobs.failed"},
		{"", nil, "jobs.failed"},
		{"missing", nil, "jobs.failed"},
		{"compacted", nil, "jobs.failed"},
		{"jobs", nil, "jobs.failed"},
	} {
		r := manual(t, share.Config{DeadLetterTopic: c.configured})
		r.must(r.store.CreateTopic(r.ctx, "dlq", oncelog.TopicConfig{}))
		r.must(r.store.CreateTopic(r.ctx, "compacted", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		_, err := r.shares.Attach("g", share.Config{})
		r.must(err)
		r.produce(1)
		r.rejectFirst()
		r.powerLoss() // The stored state must not let the broker's topic pass without its check.
		r.shares.SetPolicy(share.Policy{
			Config:      func(string) share.Config { return r.config },
			DeadLetters: func(context.Context, string, string) error { return c.refusal },
		})
		r.want(bob, 9, "[]")
		r.store.Work(r.ctx)
		r.wantLetterIn(c.want)
	}
}

// TestLetters_Compacted: a compacted topic refuses a letter without a key, which must not cost the others.
func TestLetters_Compacted(t *testing.T) {
	r := manual(t, share.Config{DeadLetterTopic: deadLetters.Topic, DeadLetterCopy: true})
	r.must(r.store.CreateTopic(r.ctx, deadLetters.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, key := range [][]byte{[]byte("a"), nil, nil, []byte("b")} {
		w.Add(r.ms.Load(), key, nil)
	}
	b, err := w.Finish()
	r.must(err)
	_, err = r.store.Append(r.ctx, jobs, b, oncelog.AppendOptions{})
	r.must(err)
	r.want(alice, 9, "[{0 3 1}]")
	r.ack(alice, 0, 3, share.Reject)
	r.store.Work(r.ctx)
	r.wantProgress(4, 0)
	if got, s := r.letters(), r.shares.Stats(); len(got) != 2 || s.DeadLettersFailed != 2 {
		t.Errorf("the letters are %q, and the totals %+v", got, s)
	}
}
