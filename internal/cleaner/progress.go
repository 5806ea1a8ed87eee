package cleaner

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"
)

// Each node of a cluster cleans its own copy of a log, and a reader may move from one node to another.
// If it has read an old value on the first node, the next node must still have the tombstone. So a
// tombstone or marker is removed only below the settled offset of every node: the offset up to which
// that node had cleaned at least TombstoneAge ago.

// mark records that a log was clean below an offset from a time on, in ms.
type mark struct{ offset, time int64 }

// progress is the recent marks of a log, by ascending offset. Without a mark the settled offset is
// lower, so it is always safe to drop one.
type progress []mark

const (
	// marksPerAge limits the marks within one TombstoneAge. The settled offset is late by at most
	// the time between two of them.
	marksPerAge = 8
	// marksMax limits the marks of a log whose clock or TombstoneAge keeps changing.
	marksMax = 4 * marksPerAge
)

// settled returns the offset below which the log was clean at a time.
func (p progress) settled(then int64) (offset int64) {
	for _, m := range p {
		if m.time <= then {
			offset = m.offset
		}
	}
	return offset
}

// with returns the progress of a log that is now clean below m.offset, which may be lower than before.
// The time then is one TombstoneAge ago.
func (p progress) with(m mark, then int64, age time.Duration) progress {
	if i := slices.IndexFunc(p, func(old mark) bool { return old.offset >= m.offset }); i >= 0 {
		return append(p[:i:i], mark{m.offset, p[i].time})
	}
	for len(p) > 1 && (p[1].time <= then || len(p) >= marksMax) {
		p = p[1:]
	}
	if n := len(p); n > 1 && m.time-p[n-2].time < age.Milliseconds()/marksPerAge {
		p = p[:n-1]
	}
	return append(slices.Clip(p), m)
}

// The stored form is a version of one byte, the offset and the time of each mark in eight bytes each,
// and the CRC-32 of all that. Numbers are big-endian.
const (
	progressVersion = 1
	markBytes       = 16
	// ProgressBytesMax is the greatest size of the stored progress of a log.
	ProgressBytesMax = 1 + marksMax*markBytes + 4
)

func (p progress) encode() []byte {
	b := []byte{progressVersion}
	for _, m := range p {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(m.offset)), uint64(m.time))
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeProgress returns no marks if b is empty, damaged or of another version.
func decodeProgress(b []byte) (p progress) {
	end := len(b) - 4
	if end < 1 || b[0] != progressVersion || (end-1)%markBytes != 0 || binary.BigEndian.Uint32(b[end:]) != crc32.ChecksumIEEE(b[:end]) {
		return nil
	}
	for m := range slices.Chunk(b[1:end], markBytes) {
		p = append(p, mark{int64(binary.BigEndian.Uint64(m)), int64(binary.BigEndian.Uint64(m[8:]))})
	}
	return p
}

// noteCleaned records in a cluster how far a log is clean now.
func (c *Cleaner) noteCleaned(ctx context.Context, t *Target) error {
	if !c.store.InCluster() {
		return nil
	}
	p, offset, err := c.progress(t)
	if n := len(p); err != nil || n == 0 && offset == 0 || n > 0 && p[n-1].offset == offset {
		return err
	}
	age := t.Policy.withDefaults().TombstoneAge
	return t.Log.SetProgress(ctx, p.with(mark{offset, c.clock.Now()}, c.clock.Ago(age), age).encode())
}

// progress returns the marks of a log, and its first dirty offset or 0 if all of it is dirty.
func (c *Cleaner) progress(t *Target) (p progress, offset int64, err error) {
	s, err := t.Log.State()
	if err != nil {
		return nil, 0, err
	}
	if offset = c.firstDirty(t, &s); offset == s.Segments[0].Base {
		offset = 0
	}
	stored, err := t.Log.Progress()
	return decodeProgress(stored), offset, err
}

// Settled returns the offset below which this node had cleaned a log at least TombstoneAge ago, and
// has it clean still.
func (c *Cleaner) Settled(t Target) (int64, error) {
	p, offset, err := c.progress(&t)
	return min(offset, p.settled(c.clock.Ago(t.Policy.withDefaults().TombstoneAge))), err
}

// removable returns the offset below which a round may remove the tombstones and markers whose horizon
// has passed. The log is clean below from.
func (r *run) removable(from int64) (int64, error) {
	c := r.cleaner
	if !c.store.InCluster() {
		return from, nil
	}
	if !r.DryRun { // a mark must not outlive a setback of the first dirty offset
		if err := c.noteCleaned(r.ctx, &r.Target); err != nil {
			return 0, err
		}
	}
	own, err := c.Settled(r.Target)
	if err != nil || own == 0 {
		return 0, err
	}
	return min(from, own, c.store.SettledElsewhere(r.ctx, r.Target)), nil
}
