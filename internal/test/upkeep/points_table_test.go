package upkeep

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog"
)

// sendKeys gives the pipeline of countKeys one record for each key from "0" on.
func (s *site) sendKeys(keys int) {
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	must(s.t, err)
	for n := range keys {
		_, err := p.Send(ctx, orders.Topic, oncelog.Message{Key: fmt.Append(nil, n)})
		must(s.t, err)
	}
	must(s.t, p.Close(ctx))
}

// countKeys counts the new orders of each key in the table "counts". The third order deletes the key.
func (s *site) countKeys() {
	o := oncelog.PipelineOptions{Group: "counter", Topic: orders.Topic, Tables: []string{"counts"}, Workers: 2, StopAtEnd: true}
	must(s.t, s.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
		before, err := out.Get("counts", r.Key)
		if err != nil {
			return err
		}
		n, _ := strconv.Atoi(string(before)) // A missing key has 0.
		if n == 2 {
			return out.Put("counts", r.Key, nil)
		}
		return out.Put("counts", r.Key, fmt.Append(nil, n+1))
	}))
}

// wantCounts takes the values of the keys from "0" on. An empty text stands for a missing key.
func (s *site) wantCounts(want ...string) {
	s.t.Helper()
	table, err := s.OpenTable(ctx, "counts")
	must(s.t, err)
	defer table.Close()
	for n, value := range want {
		got, err := table.Get(ctx, fmt.Append(nil, n))
		if err != nil || string(got) != value || (got == nil) != (value == "") {
			s.t.Errorf("key %d has %q and the error %v, want %q", n, got, err, value)
		}
	}
}

func TestRestore_TableMatchesOffsetsOfItsPipeline(t *testing.T) {
	s := newSite(t, false, oncelog.TopicConfig{})
	counts := oncelog.TopicPartition{Topic: "counts"}
	must(t, s.CreateTopic(ctx, counts.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	for _, keys := range []int{6, 4} {
		s.sendKeys(keys)
		s.countKeys()
	}
	s.after(0) // The bucket gets records that the compaction then removes.
	_, err := s.Compact(ctx, counts, oncelog.CompactOptions{Active: true})
	must(t, err)
	s.sendKeys(2)
	s.countKeys()

	// The point has input that is not handled yet, and an ongoing transaction in the table.
	s.sendKeys(5)
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "other"})
	must(t, err)
	tx, err := p.Begin(ctx)
	must(t, err)
	_, err = tx.Send(ctx, counts.Topic, oncelog.Message{Key: []byte("5"), Value: []byte("never committed")})
	must(t, err)
	must(t, p.Flush(ctx))
	s.after(0)
	must(t, tx.Abort(ctx))
	must(t, p.Close(ctx))
	s.sendKeys(7) // The point lacks these.
	s.countKeys()

	copied := s.restored("")
	successor, err := copied.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "other"})
	must(t, err)
	must(t, successor.Close(ctx))
	copied.wantCounts("", "", "2", "2", "1", "1", "")
	copied.countKeys()
	copied.restart()
	copied.wantCounts("1", "1", "", "", "2", "1", "")
}
