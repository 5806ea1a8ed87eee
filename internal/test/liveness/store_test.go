package liveness

import (
	"context"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// dataTopic has the partitions of a history.
const dataTopic = "data"

// store is a store with little memory and a small journal.
type store struct {
	h       *history
	options oncelog.Options
	topic   oncelog.TopicConfig
	load    load
	writers int   // the most in one round
	jobs    *jobs // nil if the history has no transactions and queues
	store   *oncelog.Store
}

func newStore(h *history) *store {
	rng := h.rng
	s := &store{h: h, writers: 12}
	o := &s.options
	*o = oncelog.Options{
		FS: h.disk.fs, Direct: oneIn(rng, 5), OpenSegmentsMax: 2,
		Durability:         pick(rng, oncelog.DurabilityFsync, oncelog.DurabilityFsync, oncelog.DurabilityFsync, oncelog.DurabilityOS),
		CheckpointInterval: pick(rng, never, never, never, time.Second),
		BacklogBytesMax:    pick[int64](rng, 0, 0, 64<<10),
	}
	o.MemoryBytes, o.JournalBytes, o.TailBytes = 2<<20, wal.JournalBytesMin, 256<<10
	s.topic.Partitions = 1 + rng.IntN(3)
	switch rng.IntN(8) {
	case 0, 1: // the writers fill the memory and the journal
		s.load, o.SegmentBytes, s.topic.Partitions = load{12, 100 << 10}, pick[int64](rng, 256<<10, 4<<20), 1+rng.IntN(12)
		o.JournalBytes = 1 << 20 // with a smaller one, these batches would bypass the memory
	case 2: // some batches bypass the write buffer
		s.load, o.SegmentBytes, s.writers = load{3, 400 << 10}, 1<<20, 4
		if oneIn(rng, 16) { // they bypass it only when they have filled it
			o.MemoryBytes, o.JournalBytes, s.writers, s.topic.Partitions = 16<<20, 4<<20, 24, 24
		}
	case 3: // a crowd is woken in steps
		s.load, o.SegmentBytes, s.writers = load{2, 100}, 64<<10, pick(rng, 30, 30, 30, 1000)
	default:
		s.load, o.SegmentBytes, s.writers = load{6, 6 << 10}, 16<<10, 6
		if oneIn(rng, 2) {
			s.jobs = &jobs{h: h}
		}
		if oneIn(rng, 3) {
			bucket := membucket.New()
			bucket.SetFaults(h.disk.beforeRequest)
			o.Tier = oncelog.TierOptions{Bucket: bucket, Interval: time.Second, CacheBytes: 8 << 20}
			s.topic.Tiered, s.topic.LocalRetentionBytes, s.topic.Cleanup = true, 1, oncelog.CleanupDelete
		}
	}
	if o.Direct {
		o.MemoryBytes, o.JournalBytes, o.TailBytes = 0, 0, 0
	}
	h.addPartitions(s.topic.Partitions, o.Durability)
	h.note("store with durability %s, %d partitions, segments of %d bytes, load %+v, backlog %d, direct: %t, tiered: %t, jobs: %t",
		o.Durability, s.topic.Partitions, o.SegmentBytes, s.load, o.BacklogBytesMax, o.Direct, s.topic.Tiered, s.jobs != nil)
	return s
}

func dataPartition(i int) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: dataTopic, Index: int32(i)}
}

func (s *store) open() {
	opened, err := oncelog.Open("/store", s.options)
	s.h.must("Open", err)
	if s.store == nil {
		s.h.must("CreateTopic", opened.CreateTopic(context.Background(), dataTopic, s.topic))
		if s.jobs != nil {
			s.h.must("CreateTopic", opened.CreateTopic(context.Background(), jobTopic, oncelog.TopicConfig{Partitions: 2}))
		}
	}
	s.store = opened
	for i, p := range s.h.partitions {
		found, err := opened.Find(dataPartition(i))
		s.h.must("Find", err)
		p.api = storeAPI{found, opened, dataPartition(i)}
	}
}

// storeAPI adds truncation to the partition of a store.
type storeAPI struct {
	*oncelog.Partition
	store *oncelog.Store
	name  oncelog.TopicPartition
}

func (a storeAPI) Truncate(ctx context.Context, offset int64) error {
	l, err := owner.Inside(a.store).Log(a.name)
	if err != nil {
		return err
	}
	return l.Truncate(ctx, offset)
}

func (s *store) close(ctx context.Context) error { return s.store.Close(ctx) }

func (s *store) repair() {
	// A state topic whose creation could be neither completed nor undone is unavailable too.
	for _, t := range s.store.Topics() {
		if tp := (oncelog.TopicPartition{Topic: t.Name}); tp.Internal() {
			s.h.must("Reopen", s.store.Reopen(context.Background(), tp))
		}
	}
	s.h.reopenFailed(s.store.Reopen)
}

func (s *store) check() {
	if s.jobs != nil {
		s.jobs.check(s.store)
	}
	if s.topic.Tiered {
		s.h.must("SyncTier", s.store.SyncTier(context.Background()))
		l, err := owner.Inside(s.store).Log(dataPartition(0))
		s.h.must("Partition", err)
		s.h.reached.countIf(owner.Inside(l).LocalStart() > l.Frontiers().LogStart, "remote records")
	}
}

func (s *store) startClients() {
	h := s.h
	if i := h.rng.IntN(len(h.partitions)); h.disk.shortage.err == syscall.EIO && oneIn(h.rng, 2) {
		h.partitions[i].reopens = true
		h.start(h.caller(call{name: "Reopen among clients"}, func(ctx context.Context) error { return s.store.Reopen(ctx, dataPartition(i)) }))
	}
	for range 1 + h.rng.IntN(s.writers) {
		if oneIn(h.rng, 5) {
			h.start(s.appendAll)
		} else {
			h.start(pick(h.rng, h.partitions...).writer(s.load))
		}
	}
	if oneIn(h.rng, 2) {
		pick(h.rng, h.partitions...).startBystanders()
	}
	h.startSometimes(6, h.caller(call{name: "Sync"}, s.store.Sync))
	if s.jobs != nil {
		s.jobs.startClients(s.store)
	}
	if s.topic.Tiered {
		h.startSometimes(2, h.caller(call{name: "SyncTier", ends: endsAfterShortage}, s.store.SyncTier))
	}
}

// appendAll appends runs of batches to several partitions in one call.
func (s *store) appendAll(rng *rand.Rand) {
	h, o, sent := s.h, appendOptions(rng), time.Now()
	list := make([]oncelog.Submission, s.load.count(rng))
	index := 0
	for i := range list {
		if i == 0 || oneIn(rng, 3) {
			index = rng.IntN(len(h.partitions))
		}
		list[i] = oncelog.Submission{Partition: dataPartition(index), Batch: h.newBatch(nil, s.load.size(rng))}
	}
	h.do(h.context(rng), call{name: "AppendAll", allowed: truncated}, func(ctx context.Context) error {
		return s.store.AppendAll(ctx, list, o)
	})
	for _, sub := range list {
		if sub.Err == nil {
			h.partitions[sub.Partition.Index].accept(sub.Batch, o, sub.Appended, sent)
		}
	}
}
