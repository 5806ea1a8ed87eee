package store

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// oldReadBed is a store on the disk whose clock the benchmark moves. Each batch of its topic "t" has index entries.
type oldReadBed struct {
	*oncelog.Store
	b     *testing.B
	nowMS int64
}

const oldReadEpoch = 1_800_000_000_000

func newOldReadBed(b *testing.B, c oncelog.TopicConfig) *oldReadBed {
	s := &oldReadBed{b: b, nowMS: oldReadEpoch}
	var err error
	s.Store, err = oncelog.Open(b.TempDir(), oncelog.Options{Manual: true, Durability: oncelog.DurabilityOS, Now: func() time.Time { return time.UnixMilli(s.nowMS) }})
	s.check(err)
	b.Cleanup(func() { s.check(s.Close(context.Background())) })
	c.IndexIntervalBytes = 1
	s.check(s.CreateTopic(b.Context(), "t", c))
	return s
}

func (s *oldReadBed) check(err error) {
	if err != nil {
		s.b.Fatal(err)
	}
}

// fill appends n batches to a partition. The timestamp of each is oldReadEpoch plus its offset.
func (s *oldReadBed) fill(index, n int) *oncelog.Partition {
	tp := oncelog.TopicPartition{Topic: "t", Index: int32(index)}
	var builder batch.Builder
	for i := range int64(n) {
		builder.Reset(nil, batch.Plain)
		builder.Add(oldReadEpoch+i, nil, []byte("x"))
		one, err := builder.Finish()
		s.check(err)
		_, err = s.Append(s.b.Context(), tp, one, oncelog.AppendOptions{NoWait: true})
		s.check(err)
	}
	p, err := s.Find(tp)
	s.check(err)
	return p
}

func (s *oldReadBed) idle(d time.Duration) {
	const step = 30 * time.Second
	for range d / step {
		s.nowMS += step.Milliseconds()
		s.Work(s.b.Context())
	}
}

func (s *oldReadBed) read(p *oncelog.Partition, offset int64, isolation oncelog.Isolation) {
	f, err := p.Read(offset, log.ReadOptions{BytesMax: 1, Isolation: isolation})
	s.check(err)
	f.Close()
}

// measure reports the median time of read alone, each after a call of prepare.
func (s *oldReadBed) measure(prepare, read func()) {
	var times []time.Duration
	read()
	for s.b.Loop() {
		prepare()
		began := time.Now()
		read()
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	s.b.ReportMetric(float64(times[len(times)/2].Nanoseconds()), "ns/op")
}

// BenchmarkOldRead measures reads that need index entries which only the files have. Run it with -benchtime 100x.
func BenchmarkOldRead(b *testing.B) {
	const entries = 262_144 // as in a full segment with the default interval
	for _, state := range []string{"active", "sealed"} {
		b.Run("rare/segment="+state, func(b *testing.B) {
			var c oncelog.TopicConfig
			if state == "sealed" {
				c.SegmentBytes = entries * 69 // the size of a batch
			}
			s := newOldReadBed(b, c)
			p := s.fill(0, entries+10)
			s.idle(5 * time.Minute)
			for _, by := range []string{"offset", "time"} {
				b.Run("by="+by, func(b *testing.B) {
					outer := s.b
					s.b = b
					defer func() { s.b = outer }()
					s.measure(func() { s.idle(4 * time.Minute) }, func() {
						if by == "offset" {
							s.read(p, rand.Int64N(entries), oncelog.ReadUncommitted)
							return
						}
						_, err := p.OffsetForTime(oldReadEpoch+rand.Int64N(entries), oncelog.ReadUncommitted)
						s.check(err)
					})
				})
			}
		})
	}
	b.Run("round/partitions=4400", func(b *testing.B) { // An operation is one round.
		s := newOldReadBed(b, oncelog.TopicConfig{Partitions: 4400})
		var partitions []*oncelog.Partition
		for i := range 4400 {
			partitions = append(partitions, s.fill(i, 1020))
		}
		s.idle(5 * time.Minute)
		s.measure(func() {}, func() {
			for _, p := range partitions {
				s.read(p, 100, oncelog.ReadUncommitted)
			}
		})
	})
	b.Run("committed/aborts=30000", func(b *testing.B) {
		s, ctx := newOldReadBed(b, oncelog.TopicConfig{}), b.Context()
		p := s.fill(0, 0)
		producer, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "a"})
		s.check(err)
		abort := func(n int) {
			for range n {
				tx, err := producer.Begin(ctx)
				s.check(err)
				_, err = tx.Send(ctx, "t", oncelog.Message{Value: []byte("x")})
				s.check(err)
				s.check(producer.Flush(ctx))
				s.check(tx.Abort(ctx))
			}
			s.idle(time.Minute)
		}
		abort(30_000)
		s.measure(func() { abort(150) }, func() { s.read(p, rand.Int64N(50_000), oncelog.ReadCommitted) })
	})
}
