package upkeep

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// TestLook_FreeThreadDuringLongRun: a partition that becomes due does not wait for the run of another.
func TestLook_FreeThreadDuringLongRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) {
			direct(r)
			r.options.Compaction = oncelog.CompactionOptions{Parallelism: 2, Interval: time.Second, BytesPerSecond: 10_000}
		})
		for i := range 400 {
			r.write(plain, fmt.Sprint(i%390, "=", strings.Repeat("x", 10_000)))
		}
		r.roll()
		time.Sleep(5 * time.Second)
		small := oncelog.TopicPartition{Topic: "small"}
		must(t, r.CreateTopic(t.Context(), small.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		p, err := r.NewProducer(t.Context(), oncelog.ProducerOptions{})
		must(t, err)
		_, err = p.SendTo(t.Context(), small, oncelog.Message{Key: []byte("a"), Value: []byte("1")})
		must(t, err)
		must(t, p.Close(t.Context()))
		l, err := owner.Inside(r.Store).Log(small)
		must(t, err)
		must(t, l.Roll())
		time.Sleep(3 * time.Minute)
		r.expectState("running")
		if s, err := r.Compaction(small); err != nil || s.CleanTo != 1 {
			t.Fatalf("the small partition is not cleaned: %+v, %v", s, err)
		}
	})
}
