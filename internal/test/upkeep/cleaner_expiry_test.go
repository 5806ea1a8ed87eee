package upkeep

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
)

const day = 24 * time.Hour

// newTableRig returns a rig whose files have the simulated time, and whose upkeep runs only in pass.
func newTableRig(t *testing.T, c oncelog.TopicConfig) *rig {
	return newRig(t, c, func(r *rig) {
		direct(r)
		r.options.Manual = true
		r.options.Compaction.Interval = 0
		r.options.Compaction.MapBytes = 1 << 20
		r.mem.SetClock(r.options.Now)
	})
}

// pass advances the clock in steps that count as running time, and does the store's upkeep after each.
func (r *rig) pass(d time.Duration) {
	for ; d > 0; d -= time.Minute {
		r.now.Add(min(d, time.Minute).Milliseconds())
		r.Work(r.t.Context())
	}
}

// writeAt appends a record with a timestamp. The model does not get it.
func (r *rig) writeAt(timestamp int64, key string) {
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None, BaseOffset: r.log().Frontiers().LogEnd})
	b.Add(timestamp, []byte(key), []byte("value"))
	raw, err := b.Finish()
	must(r.t, err)
	r.append(raw)
}

// rows returns the keys of the records that a reader sees and that have a prefix.
func (r *rig) rows(prefix string) (keys []string) {
	all, err := read(r.t.Context(), r.Store, oncelog.ReadCommitted)
	must(r.t, err)
	for _, e := range all {
		if strings.HasPrefix(e.key, prefix) {
			keys = append(keys, e.key)
		}
	}
	return keys
}

// A table with a retention of a day gets a row each hour. Every row must stay for that day, and go within a
// further quarter of it and the time until the next row and cleaning.
func TestRetention_RowsOfTableExpire(t *testing.T) {
	sample.Slow(t)
	const hour, year = 3_600_000, 365 * 24 * 3_600_000
	for _, c := range []struct {
		name   string
		config oncelog.TopicConfig
		write  func(r *rig, key string, i int64)
	}{
		{"hourly cleaning", oncelog.TopicConfig{CompactionLagMax: time.Hour}, nil},
		{"default settings", oncelog.TopicConfig{}, nil},
		{"segment age of a broker", oncelog.TopicConfig{SegmentAge: 7 * day}, nil},
		{"no timestamps", oncelog.TopicConfig{CompactionLagMax: time.Hour}, func(r *rig, key string, _ int64) {
			r.writeAt(batch.None, key)
		}},
		{"future timestamps", oncelog.TopicConfig{CompactionLagMax: time.Hour}, func(r *rig, key string, _ int64) {
			r.writeAt(r.now.Load()+year, key)
		}},
		{"segments of old records between", oncelog.TopicConfig{CompactionLagMax: time.Hour}, func(r *rig, key string, i int64) {
			r.writeAt(r.now.Load(), key)
			r.roll()
			r.writeAt(r.now.Load()-year+i*4*hour, "old "+key)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.config.Cleanup = oncelog.CleanupCompact | oncelog.CleanupDelete
			c.config.RetentionAge = day
			r := newTableRig(t, c.config)
			for i := range int64(72) {
				key := fmt.Sprint("row ", i)
				if c.write == nil {
					r.writeAt(r.now.Load(), key)
				} else {
					c.write(r, key, i)
				}
				r.pass(time.Hour)
				if i == 40 {
					r.restart()
				}
				rows := int64(len(r.rows("row")))
				if rows < min(i+1, 24) || rows > 32 {
					t.Fatalf("after %d hours the table has %d rows, want those of the last 24 to 32 hours", i+1, rows)
				}
				if segments := files(t, r.mem, ".log"); len(segments) > 13 {
					t.Fatalf("after %d hours the table has the segments %v", i+1, segments)
				}
			}
		})
	}
}

// Earlier releases left one segment with rows of all ages, as the cleaner does without retention.
func TestRetention_MergedSegmentExpires(t *testing.T) {
	sample.Slow(t)
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMax: time.Hour}
	r := newTableRig(t, config)
	fill := func(prefix string, hours int) {
		for i := range hours {
			r.writeAt(r.now.Load(), fmt.Sprint(prefix, i))
			r.pass(time.Hour)
		}
	}
	fill("before", 30)
	if segments := files(t, r.mem, ".log"); len(segments) > 2 {
		t.Fatalf("without retention the cleaner leaves the segments %v", segments)
	}
	config.Cleanup |= oncelog.CleanupDelete
	config.RetentionAge = day
	must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(config)))
	fill("after", 28)
	if left := r.rows("before"); len(left) > 0 {
		t.Fatalf("%v have not expired", left)
	}
	r.compact()
	if again := r.compact(); again.BytesWritten != 0 {
		t.Fatalf("a clean log was written again: %+v", again)
	}
}
