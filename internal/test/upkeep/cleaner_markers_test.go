package upkeep

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// commitAndAbort writes a committed and an aborted transaction, and cleans until their markers have a horizon.
func (r *rig) commitAndAbort() {
	r.write(transactional, "a=1")
	r.end(transactional, true)
	r.write(transactional, "a=aborted")
	r.end(transactional, false)
	r.write(transactional, "a=2")
	r.end(transactional, true)
	r.compact()
	r.compact()
	r.expectAfter(0, "1-1:1mh 3-3:1mh 4-4:1 5-5:1m")
}

// expectAfter cleans after a time, and compares the shape of the log.
func (r *rig) expectAfter(d time.Duration, want string) {
	r.t.Helper()
	r.pass(d)
	r.compact()
	if got := shape(r.batches()); got != want {
		r.t.Fatalf("after a further %v the log has %s, want %s", d, got, want)
	}
	r.expect(newest(r.committed, true))
}

func TestCompact_MarkerOfCommitStaysTenMinutes(t *testing.T) {
	r := newTableRig(t, oncelog.TopicConfig{})
	r.commitAndAbort()
	r.restart()
	r.expectAfter(10*time.Minute-time.Millisecond, "1-1:1mh 3-3:1mh 4-4:1 5-5:1m")
	r.expectAfter(time.Millisecond, "3-3:1mh 4-4:1 5-5:1m")
	r.expectAfter(day-10*time.Minute-time.Millisecond, "3-3:1mh 4-4:1 5-5:1m")
	r.expectAfter(time.Millisecond, "4-4:1 5-5:1m")
}

func TestCompact_MarkerOfCommitAfterChangeOfTombstoneAge(t *testing.T) {
	for _, c := range []struct{ after, stays time.Duration }{{30 * day, 10 * time.Minute}, {time.Minute, time.Minute}} {
		r := newTableRig(t, oncelog.TopicConfig{})
		r.commitAndAbort()
		must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TombstoneAge: c.after})))
		r.compact()
		r.expectAfter(c.stays-time.Millisecond, "1-1:1mh 3-3:1mh 4-4:1 5-5:1m")
		r.expectAfter(time.Millisecond, "3-3:1mh 4-4:1 5-5:1m")
	}
}

// Kafka and earlier releases give the marker of a commit the horizon of a tombstone.
func TestCompact_MarkerOfCommitWithHorizonOfADay(t *testing.T) {
	r := newTableRig(t, oncelog.TopicConfig{})
	horizon := r.now.Load() + day.Milliseconds()
	marker := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: transactional}, Commit: true, Timestamp: horizon}))
	const posCRC, posAttributes, horizonFlag = 17, 22, 0x40
	marker[posAttributes] |= horizonFlag
	binary.BigEndian.PutUint32(marker[posCRC:], batch.CRC(marker))
	marker.Stamp(0, 0)
	r.append(marker)
	r.write(transactional, "a=1")
	r.end(transactional, true)
	r.expectAfter(0, "0-0:1mh 1-1:1 2-2:1m")
	r.expectAfter(10*time.Minute-time.Millisecond, "0-0:1mh 1-1:1 2-2:1m")
	r.expectAfter(time.Millisecond, "1-1:1 2-2:1m")
}

// A table of ten keys gets a commit each three seconds for nine hours, and is then idle. Its rows are smaller than
// the markers, which therefore make up more than half of the new bytes.
func TestCompact_HoursOfSmallCommits(t *testing.T) {
	sample.Slow(t)
	for name, config := range map[string]oncelog.TopicConfig{
		"cleaned hourly":       {CompactionLagMax: time.Hour},
		"cleaned by its ratio": {SegmentBytes: 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTableRig(t, config)
			var peaks [3]int64 // of three hours each
			for i := range 3 * 3600 {
				r.write(transactional, fmt.Sprint(i%10, "=1"))
				r.end(transactional, true)
				r.committed = newest(r.committed, true)
				if i%20 == 19 {
					r.pass(time.Minute)
					peaks[i/3600] = max(peaks[i/3600], r.Metrics().Bytes)
				}
			}
			t.Log("peaks:", peaks)
			if peaks[2] > peaks[0]*5/4 {
				t.Fatalf("the table peaks at %v bytes in its first three, six and nine hours", peaks)
			}

			r.roll()
			r.pass(2 * time.Hour)
			runs := r.Metrics().Compactions
			if s := r.status(); s.CleanBytes > 4<<10 {
				t.Fatalf("the idle table keeps its markers: %+v", s)
			}
			r.pass(2 * time.Hour)
			if more := r.Metrics().Compactions - runs; more > 0 {
				t.Fatalf("the idle table was cleaned %d more times", more)
			}
			must(t, r.check(r.Store))
		})
	}
}

// The header of each producer's last batch stays, and so does its marker. Another cleaning would not change that.
func TestLook_MarkersThatStayMakeNoCleaningDue(t *testing.T) {
	r := newTableRig(t, oncelog.TopicConfig{})
	for producer := range int64(50) {
		r.write(transactional+producer, "a=1")
		r.end(transactional+producer, true)
	}
	r.compact()
	r.pass(2 * time.Hour)
	if runs := r.Metrics().Compactions; runs > 2 {
		t.Fatalf("the log was cleaned %d times", runs)
	}
}
