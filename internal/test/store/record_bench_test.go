package store

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// In the benchmarks of this file, an operation is one record with a value of 100 B. They read the same backlog again and
// again, and their preparation does not depend on b.N, so make bench-instructions can count them.

// backlogRecords is the size of that backlog. The benchmarks round b.N up to a multiple of it.
const backlogRecords = 200_000

// recordShape has what a record has besides its value.
type recordShape struct {
	name    string
	hasKey  bool // Such records also have timestamps that are a millisecond apart.
	headers []batch.RecordHeader
}

var recordShapes = []recordShape{
	{name: "value"},
	{name: "key", hasKey: true},
	{name: "headers", hasKey: true, headers: []batch.RecordHeader{
		{Key: "trace-id", Value: []byte("0123456789abcdef")}, {Key: "type", Value: []byte("order")},
	}},
}

// storeWithBacklog returns a store with a backlog in the topic "t", and the empty topic "out".
func storeWithBacklog(b *testing.B, level oncelog.Durability, shape recordShape) *oncelog.Store {
	const recordsPerBatch = 500
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: level})
	check(err)
	b.Cleanup(func() { check(s.Close(context.Background())) })
	check(s.CreateTopic(b.Context(), "t", oncelog.TopicConfig{}))
	check(s.CreateTopic(b.Context(), "out", oncelog.TopicConfig{}))

	d := batch.Draft{BuilderOptions: batch.Plain}
	now := time.Now().UnixMilli()
	for i := range int64(recordsPerBatch) {
		r := batch.DraftRecord{Timestamp: now, Value: make([]byte, 100), Headers: shape.headers}
		if shape.hasKey {
			r.Key = fmt.Appendf(nil, "user-%07d", i)
			r.Timestamp += i - recordsPerBatch
		}
		d.Records = append(d.Records, r)
	}
	built, err := d.Build(nil)
	check(err)
	for range backlogRecords / recordsPerBatch {
		_, err := s.Append(b.Context(), partition(0), built, oncelog.AppendOptions{NoWait: true})
		check(err)
	}
	check(s.Sync(b.Context()))
	return s
}

// repeatBacklog calls run, which handles the whole backlog, until there were b.N records.
func repeatBacklog(b *testing.B, run func(round int) error) {
	rounds := (b.N + backlogRecords - 1) / backlogRecords
	b.ResetTimer()
	for round := range rounds {
		if err := run(round); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(rounds*backlogRecords), "ns/op")
}

func BenchmarkRecordScan(b *testing.B) {
	for _, shape := range recordShapes {
		b.Run("shape="+shape.name, func(b *testing.B) {
			s := storeWithBacklog(b, oncelog.DurabilityOS, shape)
			r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Isolation: oncelog.ReadCommitted})
			if err != nil {
				b.Fatal(err)
			}
			defer r.Close()
			repeatBacklog(b, func(int) error {
				if err := r.Seek(partition(0), 0); err != nil {
					return err
				}
				return r.Scan(context.Background(), func(*oncelog.Record) error { return nil })
			})
		})
	}
}

func BenchmarkRecordPipeline(b *testing.B) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		for _, shape := range recordShapes {
			for _, reuse := range []bool{false, true} {
				b.Run(fmt.Sprintf("durability=%s/shape=%s/reuse=%t", level, shape.name, reuse), func(b *testing.B) {
					s := storeWithBacklog(b, level, shape)
					repeatBacklog(b, func(round int) error {
						o := oncelog.PipelineOptions{Group: fmt.Sprint("group-", round), Topic: "t", StopAtEnd: true, ReuseRecords: reuse}
						return s.RunPipeline(b.Context(), o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
							return out.Send("out", oncelog.Message{Key: r.Key, Value: r.Value, Headers: shape.headers})
						})
					})
				})
			}
		}
	}
}
