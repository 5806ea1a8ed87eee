package store

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// Each way to borrow a record keeps the first value, and goes on until its time is over.
func TestLentRecords_OverwrittenUnderRaceDetector(t *testing.T) {
	if !sample.IsRace {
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
				check(b.runToEnd(oncelog.PipelineOptions{ReuseRecords: true}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error { return keep(r) }))
			},
			"Scan": func(r *oncelog.Reader) { check(r.Scan(ctx, keep)) },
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

// The handler keeps its records, and appends to their fields. They have all sizes around the limits of the shared memory.
func TestOwnedRecords(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		p := newProducer(t, b.Store, oncelog.ProducerOptions{})
		var sent []oncelog.Message
		for i := range 1500 {
			field := func(size int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
			m := oncelog.Message{Key: [][]byte{nil, {}, field(9)}[i%3], Value: [][]byte{nil, {}, field(100), field(i), field(4 * i)}[i%5]}
			if i%7 == 0 {
				m = m.At(time.UnixMilli(int64(i)), string(field(20)))
			}
			sent = append(sent, m)
			must(p.Send(ctx, "t", m))
		}
		check(p.Flush(ctx))
		var kept []*oncelog.Record
		keep := func(r *oncelog.Record) error {
			kept = append(kept, r)
			return nil
		}
		for name, read := range map[string]func() error{
			"ReadTopic": func() error { return b.ReadTopic(ctx, "t", keep) },
			"RunPipeline": func() error {
				return b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error { return keep(r) })
			},
		} {
			kept = nil
			if err := read(); err != nil || len(kept) != len(sent) {
				t.Fatalf("%s has passed %d records: %v", name, len(kept), err)
			}
			for _, r := range kept {
				_ = append(r.Key, "spills"...)
				_ = append(r.Value, "spills"...)
			}
			for i, r := range kept {
				show := func(key, value []byte, headers any) string {
					return fmt.Sprintf("%t %t %x %x %x", key == nil, value == nil, key, value, headers)
				}
				m := sent[i]
				if r.Topic != "t" || r.Offset != int64(i) || show(r.Key, r.Value, r.Headers.Append(nil)) != show(m.Key, m.Value, m.Headers) {
					t.Fatalf("%s has changed record %d to %v", name, i, r)
				}
			}
		}
	})
}

func TestRecord_String(t *testing.T) {
	r := oncelog.Record{TopicPartition: partition(2), Offset: 7, Key: []byte("k"), Value: []byte("a\nb")}
	const want = `t-2, offset 7: key "k", value "a\nb"`
	if got := fmt.Sprintf("%+v|%v", r, &r); got != want+"|"+want {
		t.Errorf("got %s, want %s twice", got, want)
	}
}
