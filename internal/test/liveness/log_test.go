package liveness

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

// singleLog is a log without a store, as a program with its own replication uses it.
type singleLog struct {
	h         *history
	options   log.Options
	manual    bool
	log       *log.Log
	partition *partition
}

// logAPI makes a log a partitionAPI.
type logAPI struct{ *log.Log }

func (l logAPI) Metrics() (log.Metrics, error) { return l.Log.Metrics(), nil }

func (l logAPI) Append(ctx context.Context, b batch.Batch, o oncelog.AppendOptions) (log.Appended, error) {
	return l.Log.Append(ctx, b, log.AppendOptions{NoWait: o.NoWait, Durability: o.Durability})
}

func newSingleLog(h *history) *singleLog {
	c := log.Config{Durability: pick(h.rng, log.DurabilityFsync, log.DurabilityFsync, log.DurabilityOS), SegmentBytes: pick[int64](h.rng, 2<<10, 16<<10), IndexBytesMax: 4 << 10}
	s := &singleLog{h: h, manual: oneIn(h.rng, 6), partition: &partition{h: h, name: "the log", level: c.Durability, prompt: true}}
	s.options = log.Options{FS: h.disk.fs, Dir: dataTopic, Partition: storage.TopicPartition{Topic: dataTopic}, Config: c, Replicated: !oneIn(h.rng, 3)}
	h.note("log with durability %s, segments of %d bytes, replicated: %t, manual: %t", c.Durability, c.SegmentBytes, s.options.Replicated, s.manual)
	h.must("Mkdir", h.disk.fs.Mkdir(s.options.Dir, 0o755))
	h.partitions = []*partition{s.partition}
	return s
}

func (s *singleLog) open() {
	if s.manual {
		s.options.Workers = log.ManualWorkers()
	} else {
		s.options.Workers = log.NewWorkers(1)
	}
	owner.Inside(s.options.Workers).Room().Keep(noReserve{})
	if !owner.Inside(&s.options).Host().Clean {
		s.partition.forgetUnacknowledged()
	}
	s.partition.forgetVisibility()
	l, err := owner.Inside(&s.options).Load()
	s.h.must("Load", err)
	_, err = owner.Inside(l).Recover(context.Background())
	s.h.must("Recover", err)
	s.log, s.partition.api = l, logAPI{l}
}

func (s *singleLog) close(ctx context.Context) error {
	points, err := s.log.Close(ctx)
	s.options.Workers.Close()
	if owner.Inside(&s.options).Host().Clean = err == nil; err != nil {
		points = log.Points{LogStart: s.log.Frontiers().LogStart}
	}
	owner.Inside(&s.options).Host().Points = points
	return err
}

func (s *singleLog) repair() {
	owner.Inside(s.options.Workers).Room().End()
	if s.log.Failed() != nil {
		s.h.do(context.Background(), call{name: "Close"}, s.close)
		s.open()
	}
}

func (s *singleLog) check() {}

func (s *singleLog) startClients() {
	h := s.h
	if s.manual {
		h.start(s.workManually)
		return
	}
	if oneIn(h.rng, 3) {
		s.startContest()
		return
	}
	l := load{batches: pick(h.rng, 1, 3, 8), bytes: 1000}
	for range 1 + h.rng.IntN(8) {
		h.start(s.partition.writer(l))
	}
	s.partition.startBystanders()
	if s.options.Replicated {
		h.start(s.replicate)
	}
	if oneIn(h.rng, 8) {
		h.disk.failed.Store(true)
		h.start(s.flap)
		h.start(s.flap)
	}
	h.startSometimes(4, h.caller(call{name: "Sync"}, s.log.Sync))
	h.startSometimes(4, func(rng *rand.Rand) {
		delay(rng)
		h.do(context.Background(), call{name: "Roll"}, func(context.Context) error { return s.log.Roll() })
	})
}

// startContest starts a few appends that compete for the flush, and truncates them. No background flush
// helps an append that misses its turn.
func (s *singleLog) startContest() {
	h, p := s.h, s.partition
	for range 3 + h.rng.IntN(5) {
		h.start(func(rng *rand.Rand) {
			yield(rng.IntN(1 << rng.IntN(6)))
			p.append(h.round, h.newBatch(nil, 10), oncelog.AppendOptions{Durability: log.DurabilityFsync})
		})
	}
	p.startTruncating(1)
}

// noReserve is a loghost.Keeper without reserved space.
type noReserve struct{}

func (noReserve) GiveUp() bool { return false }
func (noReserve) Regain()      {}

// flap begins and ends shortages of space in quick succession, as other logs do on a nearly full disk.
func (s *singleLog) flap(*rand.Rand) {
	room := owner.Inside(s.options.Workers).Room()
	for range 5000 {
		room.RunOut()
		room.End()
	}
}

// replicate moves the high watermark late, so that truncations find records that are awaited.
func (s *singleLog) replicate(*rand.Rand) {
	s.h.everySecond(func() { s.log.AdvanceHighWatermark(math.MaxInt64) })
}

// workManually appends without waiting, and leaves the flushes to Workers.Run.
func (s *singleLog) workManually(rng *rand.Rand) {
	for range 1 + rng.IntN(8) {
		s.partition.append(s.h.round, s.h.newBatch(nil, rng.IntN(1000)), oncelog.AppendOptions{NoWait: true})
	}
	s.h.everySecond(s.options.Workers.Run)
}

// everySecond repeats an action until the round ends.
func (h *history) everySecond(act func()) {
	for {
		select {
		case <-time.After(time.Second):
			act()
		case <-h.round.Done():
			return
		}
	}
}
