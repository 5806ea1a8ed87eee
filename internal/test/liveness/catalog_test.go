package liveness

import (
	"context"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// tinyCatalog is the inside of a store, with less memory and fewer open files than a store's options allow.
// Most of its appends wait for memory, and freeing that often needs a descriptor.
type tinyCatalog struct {
	h       *history
	options catalog.Options
	catalog *catalog.Catalog
}

func newTinyCatalog(h *history) *tinyCatalog {
	o := catalog.Options{
		Dir: "/store", Log: log.Options{FS: h.disk.fs}, Durability: log.DurabilityFsync, CheckpointInterval: never,
		MemoryBytes:  pick[int64](h.rng, 4<<10, 8<<10, 32<<10),
		JournalBytes: pick[int64](h.rng, 64<<10, 512<<10),
		SegmentBytes: pick[int64](h.rng, 16<<10, 128<<10),
	}
	h.addPartitions(1+h.rng.IntN(4), o.Durability)
	h.note("catalog with %d partitions, %d bytes of memory, a journal of %d bytes, segments of %d bytes",
		len(h.partitions), o.MemoryBytes, o.JournalBytes, o.SegmentBytes)
	return &tinyCatalog{h: h, options: o}
}

func (c *tinyCatalog) open() {
	c.options.Files = segment.NewFiles(2, 2)
	opened, err := catalog.Open(c.options)
	c.h.must("Open", err)
	if c.catalog == nil {
		c.h.must("CreateTopic", opened.CreateTopic(context.Background(), dataTopic, catalog.TopicConfig{Partitions: len(c.h.partitions)}))
	}
	c.catalog = opened
	c.connect()
}

func (c *tinyCatalog) connect() {
	for i, p := range c.h.partitions {
		l, err := c.catalog.Partition(dataPartition(i))
		c.h.must("Partition", err)
		p.api = logAPI{l}
	}
}

func (c *tinyCatalog) close(ctx context.Context) error { return c.catalog.Close(ctx) }

func (c *tinyCatalog) repair() {
	c.h.reopenFailed(c.catalog.Reopen)
	c.connect()
}

func (c *tinyCatalog) check() {}

func (c *tinyCatalog) startClients() {
	h := c.h
	l := load{batches: pick(h.rng, 1, 2, 8), bytes: 3800}
	for range 1 + h.rng.IntN(8) {
		h.start(pick(h.rng, h.partitions...).writer(l))
	}
	if oneIn(h.rng, 3) {
		pick(h.rng, h.partitions...).startBystanders()
	}
}
