package share_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// asKafka returns the window that Kafka would load: it applies every record, and ignores headers and markers.
func (r *rig) asKafka() *delivery.Window {
	w := delivery.New(-1)
	r.each(stateLog, func(record *batch.Record) {
		kind, _, err := staterecord.ReadKey(record.Key)
		r.must(err)
		var v staterecord.Value
		if r.must(staterecord.ReadValue(kind, record.Value, &v)); kind == staterecord.TypeSnapshot {
			w = delivery.New(-1)
		}
		w.Load(&v)
	})
	return &w
}

func TestStage_Outcomes(t *testing.T) {
	for crash, count := range map[bool]string{false: "2", true: "1"} { // a crash counts only the deliveries of AcquireOne
		r := manual(t, share.Config{})
		r.produce(4)
		r.want(alice, 4, "[{0 3 1}]")
		committed, aborted, ongoing := r.begin("committed"), r.begin("aborted"), r.begin("ongoing")
		r.must(errors.Join(ongoing.stage(alice, 2), committed.stage(alice, 0, 3), aborted.stage(alice, 1)))
		r.pass(40 * time.Second) // pinned locks do not expire
		committed.end(true)
		aborted.end(false)
		if k := r.asKafka(); k.Done(1) || k.Done(2) {
			t.Fatal("Kafka would skip a record")
		}
		if crash {
			r.powerLoss()
		}
		r.partition().Settle()
		r.want(bob, 9, "[{1 1 "+count+"}]")
		if k := r.asKafka(); !k.Done(0) || !k.Done(3) {
			t.Fatal("Kafka would not see the commit")
		}
		if err := r.shares.Alter(r.ctx, "g", []share.Start{{Topic: r.key().Topic}}); !errors.Is(err, share.ErrInUse) {
			t.Fatalf("Alter during a transaction: %v", err)
		}
		r.ack(bob, 1, 1, share.Accept)
		r.pass(55 * time.Second) // the last one times out
		r.store.Work(r.ctx)
		r.store.Work(r.ctx) // it flushes the marker, for which no caller waits
		r.want(bob, 9, "[{2 2 "+count+"}]")
	}
}

func TestStage_LockLost(t *testing.T) {
	r := manual(t, share.Config{})
	r.produce(2)
	r.want(alice, 1, "[{0 0 1}]")
	r.pass(20 * time.Second)
	r.want(alice, 1, "[{1 1 1}]")
	r.pass(10 * time.Second)
	x := r.begin("x")
	if err := x.stage(alice, 1, 0); !errors.Is(err, share.ErrRecordState) {
		t.Fatalf("with an expired lock: %v", err)
	}
	r.want(bob, 9, "[{0 0 2}]")
	r.ack(bob, 0, 0, share.Accept)
	if err := x.stage(alice, 0); !errors.Is(err, share.ErrRecordState) {
		t.Fatalf("after another consumer has accepted it: %v", err)
	}
	r.ack(alice, 1, 1, share.Accept) // it was not pinned
}

// TestAlter_AfterCommit: a reset delivers records again that a transaction has accepted.
func TestAlter_AfterCommit(t *testing.T) {
	r := manual(t, share.Config{})
	r.produce(2)
	r.want(alice, 2, "[{0 1 1}]")
	x := r.begin("x")
	r.must(x.stage(alice, 1))
	x.end(true)
	r.must(r.shares.Alter(r.ctx, "g", []share.Start{{Topic: r.key().Topic}}))
	r.powerLoss()
	r.want(bob, 9, "[{0 1 1}]")
}

// TestTrim_LargestSnapshot: the longest window fits into a record, even in a store with small segments.
func TestTrim_LargestSnapshot(t *testing.T) {
	const n = share.LocksMaxMax + delivery.OvershootMax
	r := newRig(t, oncelog.Options{Manual: true, SegmentBytes: 64 << 10, Transactions: oncelog.TransactionOptions{StateRecords: 1}},
		share.Config{LocksMax: share.LocksMaxMax})
	r.must(r.store.ChangeTopic(r.ctx, jobs.Topic, replace.With(oncelog.TopicConfig{SegmentBytes: 1 << 20})))
	r.produce(n + 1)
	var f share.Fetched
	r.must(r.partition().Fetch(r.ctx, alice, share.FetchOptions{RecordsMax: n}, &f))
	f.Data.Close()
	r.ack(alice, 0, n-21, slices.Repeat([]int8{share.Release, share.Accept}, n/2-10)...)
	for offset := int64(n - 20); offset < n; offset++ {
		r.ack(alice, offset, offset, share.Accept)
	}
	r.store.Work(r.ctx)
	r.powerLoss()
	r.wantProgress(0, n/2-9)
	snapshots := 0
	r.each(stateLog, func(record *batch.Record) {
		if record.Key[1] == byte(staterecord.TypeSnapshot) && len(record.Value) > 300<<10 {
			snapshots++
		}
	})
	if snapshots != 1 {
		t.Errorf("there are %d large snapshots", snapshots)
	}
}

// TestTrim: the state log stays short, and keeps what transactions still need.
func TestTrim(t *testing.T) {
	r := newRig(t, oncelog.Options{Manual: true, Transactions: oncelog.TransactionOptions{StateRecords: 5}}, share.Config{})
	r.produce(200)
	r.want(alice, 200, "[{0 199 1}]")
	length := func() int64 {
		p, err := r.store.Find(stateLog)
		r.must(err)
		f, err := p.Offsets()
		r.must(err)
		return f.LogEnd - f.LogStart
	}
	accept := func(from, to int64) {
		for offset := from; offset < to; offset++ {
			r.ack(alice, offset, offset, share.Accept)
		}
	}
	accept(2, 50)
	x := r.begin("x")
	r.must(x.stage(alice, 1))
	accept(50, 100)
	r.shares.Maintain(r.ctx)
	x.end(true)
	r.shares.Maintain(r.ctx) // the marker has not been read
	if n := length(); n < 50 || n > 55 {
		t.Fatalf("the state log has %d records", n)
	}
	r.powerLoss()
	r.wantProgress(0, 101)
	r.store.Work(r.ctx)
	if n := length(); n > 7 {
		t.Fatalf("the state log has %d records", n)
	}
	r.powerLoss()
	r.want(bob, 200, "[{0 0 1} {100 199 1}]")
}
