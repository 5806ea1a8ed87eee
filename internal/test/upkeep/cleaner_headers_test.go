package upkeep

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestCompact_BatchBeforeOngoingTransaction: its header stays, so that a consumer at
// read_committed reaches the last stable offset.
func TestCompact_BatchBeforeOngoingTransaction(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.write(plain, "a=1")
	r.write(transactional, "b=aborted")
	r.write(transactional+1, "c=ongoing")
	r.end(transactional, false)
	r.write(transactional, "d=later")
	for range 2 {
		if r.compact(); shape(r.batches()) != "0-0:1 1-1:0 2-2:1 3-3:1m 4-4:1" {
			t.Fatalf("the batches are %s", shape(r.batches()))
		}
	}
}

// TestRetention_IgnoresRemovedRecord: the first segment keeps an old record, and the header of a new
// one. Release 0.3.0 left the timestamp in that header, and so does a producer until its next batch.
func TestRetention_IgnoresRemovedRecord(t *testing.T) {
	for _, producer := range []int64{plain, 1} {
		c := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, SegmentBytes: 256, RetentionAge: 30 * time.Second}
		r := newRig(t, c, direct)
		r.write(plain, "old=1")
		r.now.Add(40_000)
		r.write(producer, "a=1")
		r.write(plain, "a=2", "b="+strings.Repeat("x", 100))
		r.compact()
		if producer != plain {
			r.write(producer, "e=1")
			r.compact()
		}
		if n, err := r.log().Retain(t.Context()); err != nil || n != 1 || r.log().Frontiers().LogStart != 2 {
			t.Errorf("producer %d: retention removes %d segments and leaves %s: %v", producer, n, shape(r.batches()), err)
		}
	}
}

// TestCompact_ArrivedHorizonBeginsAgain: a tombstone and a marker arrive from a copy of the log that
// has cleaned them long ago. They must outlast the older records of this copy by TombstoneAge.
func TestCompact_ArrivedHorizonBeginsAgain(t *testing.T) {
	c := oncelog.TopicConfig{TombstoneAge: 10 * time.Second}
	source, target := newRig(t, c, direct), newRig(t, c, direct)
	for _, r := range []*rig{source, target} {
		r.write(plain, "a=1")
		r.write(transactional, "b=aborted")
	}
	source.write(plain, "a")
	source.end(transactional, false)
	source.write(transactional, "c=1")
	source.end(transactional, true)
	source.compact()
	source.compact()
	for _, b := range source.batches() {
		target.append(b)
	}
	target.now.Add(50_000)
	for _, step := range []struct {
		ms   int64
		want string
	}{{0, "2-2:1h 3-3:1mh 4-4:1 5-5:1m"}, {9_999, "2-2:1h 3-3:1mh 4-4:1 5-5:1m"}, {1, "4-4:1 5-5:1m"}} {
		target.now.Add(step.ms)
		if target.compact(); shape(target.batches()) != step.want {
			t.Fatalf("after %d ms more the batches are %s, want %s", step.ms, shape(target.batches()), step.want)
		}
	}
}
