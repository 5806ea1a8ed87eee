package store

import (
	"bytes"
	"context"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// Each way to borrow a record keeps the first value, and goes on until its time is over.
func TestLentRecords_OverwrittenUnderRaceDetector(t *testing.T) {
	if !raceEnabled {
		t.Skip("only builds with the race detector overwrite records at once")
	}
	values := jobNames(10)
	withPipelineBed(t, oncelog.Options{}, 1, values, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		var kept []byte
		keep := func(r *oncelog.Record) error {
			if string(r.Value) != values[r.Offset] || r.Key != nil {
				t.Errorf("record %d has the key %q and the value %q", r.Offset, r.Key, r.Value)
			}
			if kept == nil {
				kept = r.Value
			}
			return nil
		}
		for name, read := range map[string]func(*oncelog.Reader){
			"RunPipeline": func(*oncelog.Reader) {
				check(b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error { return keep(r) }))
			},
			"ReadTopic": func(*oncelog.Reader) { check(b.ReadTopic(ctx, "t", keep)) },
			"Scan":      func(r *oncelog.Reader) { check(r.Scan(ctx, keep)) },
			"Records": func(r *oncelog.Reader) {
				for record, err := range r.Records(ctx) {
					check(keep(must(record, err)))
				}
			},
			"Next": func(r *oncelog.Reader) {
				for range 9 {
					check(keep(must(r.Next(ctx))))
				}
			},
			"Poll": func(r *oncelog.Reader) {
				for range 9 {
					check(keep(&must(r.Poll(ctx, 1))[0]))
				}
			},
			"Fetch": func(*oncelog.Reader) {
				result := must(b.Fetch(ctx, []oncelog.FetchRequest{{TopicPartition: partition(0)}}, oncelog.FetchOptions{}))[0]
				defer result.Close()
				var records batch.Records
				records.Reset(must(batch.Parse(result.Bytes())))
				records.Next()
				check(keep(&oncelog.Record{Value: records.Record().Value}))
			},
		} {
			kept = nil
			read(newReader(t, b.Store, oncelog.ReaderOptions{Topic: "t", ReuseRecords: true}))
			if kept == nil || bytes.Equal(kept, []byte(values[0])) {
				t.Errorf("after %s, the kept value is %q", name, kept)
			}
		}
	})
}
