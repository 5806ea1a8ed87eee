package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const (
	coldWork     = "lean-cold"
	consumedCold = "consumed by 1 from the disk, MB/s"
)

// leanCold measures one consumer of records that are not cached. It reports nothing on a file system without a disk.
func (m *measurement) leanCold(ctx context.Context) error {
	if _, err := bytesRead(m.dir); err != nil {
		return nil
	}
	records, err := loadgen.EventBatch(batch.CodecNone, largeRecords, recordBytes)
	if err != nil {
		return err
	}
	ends, _, err := m.leanProduce(ctx, records, partitions)
	if err != nil {
		return err
	}
	if err := m.evictTopic(ctx, ends); err != nil {
		return err
	}
	before, err := bytesRead(m.dir)
	if err != nil {
		return err
	}
	var size int64
	took, err := m.withLeanClients(ctx, []string{m.broker.nodes[0].address}, func(_ int, c *loadgen.Conn, _ time.Time) (err error) {
		size, err = c.Consume(m.topic, ends)
		return err
	})
	after, countErr := bytesRead(m.dir)
	if err := errors.Join(err, countErr); err != nil {
		return err
	}
	if fromDisk := after - before; !m.warms && fromDisk < size*9/10 {
		return fmt.Errorf("only %d of %d consumed bytes came from the disk, so the rate is not that of uncached records", fromDisk, size)
	}
	m.add(consumedCold, float64(size)/1e6/took.elapsed.Seconds(), bench.MetricMBps)
	return nil
}

// evictTopic removes the records of the round from the page cache. A warm-up leaves them there.
func (m *measurement) evictTopic(ctx context.Context, ends []int64) error {
	if m.warms {
		return nil
	}
	if m.broker.role != rival { // Until its checkpoint, oncelog may have the last records only in its journal and in memory.
		if err := m.awaitCheckpoint(ctx, ends); err != nil {
			return err
		}
	}
	if err := m.prepareRound(0); err != nil { // Dirty pages would stay in the cache.
		return err
	}
	return filepath.WalkDir(m.broker.nodes[0].dir, func(name string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // The broker is deleting the topic of an earlier round.
			return nil
		}
		partition := filepath.Base(filepath.Dir(name))
		if err != nil || !strings.HasPrefix(partition, m.topic+"-") || filepath.Ext(name) != ".log" {
			return err
		}
		return dropCache(name)
	})
}
