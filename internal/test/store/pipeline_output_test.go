package store

import (
	"context"
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// Most records take a short path through Output.Send, on which the topic's rules must hold too.
func TestOutput_RulesInTheMiddleOfABatch(t *testing.T) {
	values := jobNames(500)
	withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
		check(b.ChangeTopic(t.Context(), "out", replace.With(oncelog.TopicConfig{BatchBytesMax: 1000})))
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput(values...)
	})
	withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
		const withoutKey = 400
		check(b.CreateTopic(t.Context(), "table", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		last := int64(0)
		err := b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
			last = r.Offset
			if r.Offset == withoutKey {
				return out.Send("table", oncelog.Message{Value: r.Value})
			}
			return out.Send("table", oncelog.Message{Key: r.Value, Value: r.Value})
		})
		if !errors.Is(err, batch.ErrInvalidRecord) || last != withoutKey {
			t.Errorf("the pipeline has ended at offset %d with %v, want the refusal of the record at %d", last, err, withoutKey)
		}
	})
}
