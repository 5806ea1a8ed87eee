package store

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

func (b pipelineBed) trim(index int, below int64) {
	must(must(b.Find(partition(index))).DeleteRecords(b.t.Context(), below))
}

func (b pipelineBed) commit(index int, offset int64) {
	check(b.Groups().Commit(b.t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(index), offset)}, oncelog.CommitOptions{}))
}

func TestRunPipeline_OffsetsNeverExpire(t *testing.T) {
	withPipelineBed(t, oncelog.Options{OffsetsRetention: time.Minute}, 2, []string{"a"}, func(t *testing.T, b pipelineBed) {
		check(b.runToEnd(oncelog.PipelineOptions{Workers: 2}, copyRecord))
		time.Sleep(time.Hour)
		if busy, quiet := b.offset(0), b.offset(1); busy != 1 || quiet != 0 {
			t.Errorf("after an hour, the offsets are %d and %d, want 1 and 0", busy, quiet)
		}
		b.commit(0, 1) // Another consumer takes the partition over.
		time.Sleep(time.Hour)
		if got := b.offset(0); got != -1 {
			t.Errorf("the offset %d of another consumer has not expired", got)
		}
	})
}

func TestRunPipeline_TombstonesWait(t *testing.T) {
	for name, release := range map[string]func(pipelineBed){
		"read": func(b pipelineBed) {
			check(b.runToEnd(oncelog.PipelineOptions{}, func(context.Context, *oncelog.Record, *oncelog.Output) error { return nil }))
		},
		"deleted":    func(b pipelineBed) { check(b.Groups().Delete(b.t.Context(), "g")) },
		"taken over": func(b pipelineBed) { b.commit(0, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
				ctx := t.Context()
				check(b.ChangeTopic(ctx, "t", func(c *oncelog.TopicConfig) error {
					c.Cleanup, c.TombstoneAge = oncelog.CleanupCompact, time.Minute
					return nil
				}))
				p := newProducer(t, b.Store, oncelog.ProducerOptions{})
				wantAfterCleanings := func(want ...string) {
					t.Helper()
					for range 2 {
						time.Sleep(2 * time.Minute)
						must(b.Compact(ctx, partition(0), oncelog.CompactOptions{Active: true}))
					}
					var got []string
					check(b.ReadTopic(ctx, "t", func(r *oncelog.Record) error {
						got = append(got, fmt.Sprintf("%s=%s", r.Key, r.Value))
						return nil
					}))
					if !slices.Equal(got, want) {
						t.Errorf("the topic has %q, want %q", got, want)
					}
				}
				must(p.SendAndWait(ctx, "t", message("unread", "secret")))
				must(p.SendAndWait(ctx, "t", oncelog.Message{Key: []byte("read")}))
				check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
				must(p.SendAndWait(ctx, "t", oncelog.Message{Key: []byte("unread")}))
				wantAfterCleanings("unread=")
				release(b)
				wantAfterCleanings()
			})
		})
	}
}

func TestRunPipeline_EndsIfOvertaken(t *testing.T) {
	for _, c := range []struct {
		name     string
		accident func(pipelineBed)
		says     string
		index    int
		offset   int64 // that the error advises
		output   []string
	}{
		{"trimmed", func(b pipelineBed) {
			mustAppend(b.t, b.Store, partition(0), "gone", "gone too", "b")
			b.trim(0, 3)
		}, "the offsets 1 to 2 of t-0 were deleted", 0, 3, []string{"a", "b"}},
		{"added and trimmed", func(b pipelineBed) {
			check(b.AddPartitions(b.t.Context(), "t", 2))
			mustAppend(b.t, b.Store, partition(1), "gone", "b")
			b.trim(1, 1)
		}, "the offsets 0 to 0 of t-1 were deleted", 1, 1, []string{"a", "b"}},
		{"beyond the end", func(b pipelineBed) { b.commit(0, 7) }, "offset 7 is beyond the end of t-0", 0, 1, []string{"a"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
				o := oncelog.PipelineOptions{Workers: 2}
				check(b.runToEnd(o, copyRecord))
				c.accident(b)
				for range 2 { // The error itself skips nothing.
					err := b.runToEnd(o, copyRecord)
					wantIs(t, err, oncelog.ErrOffsetOutOfRange)
					wantMentions(t, err, c.says, fmt.Sprintf("at offset %d, commit that with Groups.Commit", c.offset), "oncelog group reset --by 0 data g")
				}
				b.commit(c.index, c.offset)
				check(b.runToEnd(o, copyRecord))
				b.wantOutput(c.output...)
			})
		})
	}
}

// A new pipeline has missed nothing, so it begins at the first record that is left.
func TestRunPipeline_BeginsInTrimmedInput(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 2, []string{"gone", "a"}, func(t *testing.T, b pipelineBed) {
		mustAppend(t, b.Store, partition(1), "gone")
		b.trim(0, 1)
		b.trim(1, 1)
		check(b.runToEnd(oncelog.PipelineOptions{Workers: 2}, copyRecord))
		b.wantOutput("a")
	})
}

// The worker has read records that are deleted before its commit, so no later call could handle them.
func TestRunPipeline_CommitsBeforeItEndsOvertaken(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a", "b"}, func(t *testing.T, b pipelineBed) {
		mustAppend(t, b.Store, partition(0), string(fullBatch.Value))
		err := b.runToEnd(oncelog.PipelineOptions{}, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset == 1 {
				b.trim(0, 3)
			}
			return copyRecord(ctx, r, out)
		})
		wantMentions(t, err, "the offsets 2 to 2 of t-0 were deleted")
		b.wantOutput("a", "b")
	})
}

// The key moves to a partition that is added while the pipeline is stopped, and is deleted there.
func TestRunPipeline_TombstonesWaitInAddedPartition(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		check(b.ChangeTopic(ctx, "t", func(c *oncelog.TopicConfig) error {
			c.Cleanup, c.TombstoneAge = oncelog.CleanupCompact, time.Minute
			return nil
		}))
		p := newProducer(t, b.Store, oncelog.ProducerOptions{})
		must(p.SendAndWait(ctx, "t", message("key", "value")))
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		check(b.AddPartitions(ctx, "t", 2))
		must(p.SendTo(ctx, partition(1), oncelog.Message{Key: []byte("key")}))
		check(p.Flush(ctx))
		for range 2 {
			time.Sleep(2 * time.Minute)
			must(b.Compact(ctx, partition(1), oncelog.CompactOptions{Active: true}))
		}
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("value", "")
	})
}

func TestRunPipeline_FormerInput(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		check(b.CreateTopic(ctx, "prices", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		check(b.CreateTopic(ctx, "events", oncelog.TopicConfig{}))
		stop := b.start(oncelog.PipelineOptions{MoreTopics: []string{"prices", "events"}}, copyRecord)
		err := b.runToEnd(oncelog.PipelineOptions{}, copyRecord)
		wantIs(t, err, oncelog.ErrInvalidOptions)
		wantMentions(t, err, `"prices"`, "Groups.DeleteOffsets")

		// The refused call has not fenced the running one.
		mustAppend(t, b.Store, partition(0), "b")
		time.Sleep(time.Second)
		check(stop())
		b.wantOutput("a", "b")

		// A former input that is not compacted holds nothing back.
		must(b.Groups().DeleteOffsets(ctx, "g", []oncelog.TopicPartition{{Topic: "prices"}}))
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
	})
}
