package liveness

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// partitionAPI is what a partition of a store and a single log have in common.
type partitionAPI interface {
	Append(context.Context, batch.Batch, oncelog.AppendOptions) (log.Appended, error)
	Await(context.Context, int64, log.Durability) error
	Wait(context.Context, log.Frontier, int64) error
	Truncate(context.Context, int64) error
	DeleteRecords(context.Context, int64) (int64, error)
	Read(int64, log.ReadOptions) (*log.Fetched, error)
	Metrics() (log.Metrics, error)
}

// partition is a partition together with the model of what it must contain.
type partition struct {
	h     *history
	api   partitionAPI
	name  string
	level log.Durability
	// prompt is set if an append never needs a timer, unless something is lacking.
	prompt bool
	// reopens is set if a client may reopen the partition in this round. Other records may then take the
	// offsets of unacknowledged ones.
	reopens bool

	mu          sync.Mutex
	records     []*record
	truncations []truncation
	deletedTo   int64
}

func (h *history) addPartitions(count int, level log.Durability) {
	for i := range count {
		h.partitions = append(h.partitions, &partition{h: h, name: dataPartition(i).String(), level: level})
	}
}

func (h *history) reopenFailed(reopen func(context.Context, oncelog.TopicPartition) error) {
	for i, p := range h.partitions {
		if err := p.state().Failed; err != nil {
			h.note("%s has failed: %v", p.name, err)
			p.forgetUnacknowledged()
			h.must("Reopen", reopen(context.Background(), dataPartition(i)))
			h.reached.countIf(true, "Reopen")
		}
	}
}

// record is an accepted batch, which has one record.
type record struct {
	offset       int64
	crc          uint32
	sent         time.Time
	awaited      time.Time // when a call of Await began that has succeeded
	acknowledged bool      // the record is durable, so it survives a failure of the partition
}

// truncation is a call of Truncate that may have removed records.
type truncation struct {
	offset       int64
	began, ended time.Time
}

// zeros are the values of all records, which differ in their keys.
var zeros = make([]byte, 1<<20)

// newBatch returns a batch that differs from all others. It reuses the memory of old.
func (h *history) newBatch(old batch.Batch, size int) batch.Batch {
	var b batch.Builder
	b.Reset(old[:0], batch.Plain)
	b.Add(time.Now().UnixMilli(), binary.BigEndian.AppendUint64(nil, h.lastID.Add(1)), zeros[:size])
	built, err := b.Finish()
	h.must("build a batch", err)
	return built
}

// accept adds a successful append to the model.
func (p *partition) accept(b batch.Batch, o oncelog.AppendOptions, a log.Appended, sent time.Time) *record {
	r := &record{offset: a.BaseOffset, crc: b.CRC(), sent: sent, acknowledged: !o.NoWait && p.flushes(o.Durability)}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.records = append(p.records, r)
	return r
}

func (p *partition) flushes(level log.Durability) bool {
	return max(p.level, level) == log.DurabilityFsync
}

// kept returns the records that no client can have removed. A successful Await proves that the truncations
// which began after it have spared its record. The clients must have ended.
func (p *partition) kept() []*record {
	return slices.DeleteFunc(slices.Clone(p.records), func(r *record) bool {
		return r.offset < p.deletedTo || slices.ContainsFunc(p.truncations, func(t truncation) bool {
			return t.offset <= r.offset && !t.ended.Before(r.sent) && (r.awaited.IsZero() || !t.began.After(r.awaited))
		})
	})
}

// forgetUnacknowledged removes the records from the model that a failed partition may lose.
func (p *partition) forgetUnacknowledged() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.records = slices.DeleteFunc(p.records, func(r *record) bool { return !r.acknowledged })
}

// forgetVisibility allows later truncations to remove awaited records, because a replicated log may open
// with a lower high watermark.
func (p *partition) forgetVisibility() {
	p.records = p.kept()
	for _, r := range p.records {
		r.awaited = time.Time{}
	}
}

// state returns the partition's metrics. Their field Failed is also set if the partition is unavailable.
func (p *partition) state() log.Metrics {
	m, err := p.api.Metrics()
	if err != nil {
		m.Failed = err
	}
	return m
}

// checkDurable checks that the accepted records of a working partition have been flushed.
func (p *partition) checkDurable() {
	m := p.state()
	p.h.reached.countIf(m.MemoryWaits > 0, "wait for memory")
	if m.Failed != nil || p.level != log.DurabilityFsync {
		return
	}
	for _, r := range p.kept() {
		if r.offset >= m.Durable {
			p.h.fail("offset %d of %s was accepted, but has not become durable: %+v", r.offset, p.name, m.Frontiers)
		}
		r.acknowledged = true
	}
}

func (p *partition) checkWritable() {
	_, err := p.api.Append(context.Background(), p.h.newBatch(nil, 10), oncelog.AppendOptions{})
	p.h.must("the last append to "+p.name, err)
}

func (p *partition) checkReadable() {
	for _, r := range p.kept() {
		f, err := p.api.Read(r.offset, log.ReadOptions{BytesMax: -1, Replica: true})
		p.h.must("read "+p.name, err)
		if b := batch.Batch(f.Bytes()); len(b) == 0 || b.BaseOffset() != r.offset || b.CRC() != r.crc {
			p.h.fail("offset %d of %s does not have the record that was acknowledged", r.offset, p.name)
		}
		f.Close()
	}
}
