package cleaner

import (
	"cmp"
	"encoding/binary"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/storage"
)

// rules are what a round knows when it begins to rewrite.
type rules struct {
	keys       *keyMap
	from, end  int64    // keys has the records in [from, end)
	tombstones lifetime // also of the markers of aborts
	commits    lifetime // of the markers of commits
	unread     int64    // tombstones stay from this offset on, whatever their horizon
	last       lastBatches
	isPartial  bool // the round skips segments, so it removes only superseded and aborted records; see hurry.go
}

// lifetime is how long one kind of batch stays after it has got its horizon.
type lifetime struct {
	horizon   int64        // ms: for batches that get one
	age       int64        // ms from the setting of a horizon to the horizon
	old       clock.Cutoff // of age
	removable int64        // a horizon that has passed counts only below this offset, which is at most rules.from
}

// lastBatches has the batch that holds the state of each producer, by its id.
type lastBatches map[int64]lastBatch

type lastBatch struct {
	offset int64 // its last one; -1: the producer has only a marker in this epoch
	epoch  int16
}

func newLastBatches(producers []storage.ProducerInfo) lastBatches {
	l := make(lastBatches, len(producers))
	for _, p := range producers {
		l[p.Producer.ID] = lastBatch{p.LastOffset, p.Producer.Epoch}
	}
	return l
}

// has reports whether the state of a producer could not be rebuilt without the batch.
func (l lastBatches) has(b batch.Batch) bool {
	p, known := l[b.ProducerID()]
	if !known {
		return false
	}
	return p.offset == b.LastOffset() || p.offset < 0 && b.IsControl() && b.ProducerEpoch() == p.epoch
}

// filter decides what stays of each batch of a log. Unless the round is partial, it sees them in order,
// from the first segment on. It does no I/O.
type filter struct {
	rules
	// written has the producers with a transactional batch since their last marker. The value is false if the
	// round has removed the last records of each of these batches.
	written map[int64]bool
	spent   int64 // bytes of the markers of commits that only wait for their horizon to be set or to pass
	// unmapped is set if a tombstone below from has no horizon. Then that part was never cleaned.
	unmapped bool

	records recordReader
	second  scratch // the records of a batch go back and forth between it and that of records
	empty   [batch.HeaderSize]byte
}

func (f *filter) begin(r rules) {
	f.rules, f.written, f.spent, f.unmapped = r, map[int64]bool{}, 0, false
}

func (f *filter) close() {
	f.records.unpacked.close()
	f.second.close()
}

// err returns an error if a buffer of the filter has lost bytes.
func (f *filter) err() error { return cmp.Or(f.records.unpacked.err(), f.second.err()) }

// isEnding reports whether a control batch follows batches of its transaction. A partial round cannot know, and
// must assume that.
func (f *filter) isEnding(b batch.Batch) bool {
	_, written := f.written[b.ProducerID()]
	return written || f.isPartial
}

// apply returns what stays of a batch: b itself, other bytes that are valid until the next call, or
// nil. With stays at least its header does.
func (f *filter) apply(b batch.Batch, stays bool) (out batch.Batch, err error) {
	if b.IsControl() {
		out, err = f.control(b)
	} else {
		out, err = f.data(b)
		if id := b.ProducerID(); b.IsTransactional() {
			f.written[id] = f.written[id] || out != nil || b.RecordCount() == 0
		}
	}
	maxTimestamp := b.MaxTimestamp()
	switch {
	case out != nil || err != nil:
		return out, err
	case f.last.has(b): // its producer expires by the timestamp
	case stays || b.NextOffset() == f.end: // the end may be the last stable offset, which consumers must reach
		maxTimestamp = batch.None // the time of a removed record must not delay retention
	default:
		return nil, nil
	}
	if b.RecordCount() == 0 && b.MaxTimestamp() == maxTimestamp {
		return b, nil
	}
	copy(f.empty[:], b)
	setHeader(f.empty[:], b.Attributes()&^(attrCodec|attrHorizon), batch.None, maxTimestamp, 0)
	return f.empty[:], nil
}

// control decides on a control batch. Its record is never compared with the keys of others.
func (f *filter) control(b batch.Batch) (batch.Batch, error) {
	marker, isMarker, err := batch.ReadMarker(b)
	needed := f.isEnding(b)
	life := &f.tombstones
	if marker.Commit {
		life = &f.commits
		if b.BaseOffset() < f.end && !f.written[b.ProducerID()] && !life.hasPassed(b) {
			f.spent += int64(len(b))
		}
	}
	if isMarker {
		delete(f.written, b.ProducerID())
	}
	switch {
	case err != nil:
		return nil, err
	case b.BaseOffset() >= f.end || f.isPartial:
		return b, nil
	case b.RecordCount() == 0:
		return nil, nil
	case isMarker && (f.hasEarlyHorizon(b, life) || life.isStray(b)):
	case marker.Commit && !needed && b.HasDeleteHorizon() && b.BaseTimestamp() > life.horizon:
		// The horizon is from Kafka, an earlier release or a longer TombstoneAge, so the marker gets a new one.
	case needed || !isMarker || b.HasDeleteHorizon() && !life.hasExpired(b):
		return b, nil
	case b.HasDeleteHorizon():
		return nil, nil
	}
	s, err := f.unpack(b)
	if err != nil {
		return nil, err
	}
	s.count, s.maxTimestamp = b.RecordCount(), b.MaxTimestamp()
	return f.encode(b, &s, life)
}

// hasPassed reports whether a batch has a horizon that has passed.
func (l *lifetime) hasPassed(b batch.Batch) bool {
	return b.HasDeleteHorizon() && l.old.IsOld(b.BaseTimestamp()-l.age)
}

func (l *lifetime) hasExpired(b batch.Batch) bool {
	return l.hasPassed(b) && b.LastOffset() < l.removable
}

// isStray reports whether a batch got its horizon before the machine had its time. That horizon might never
// pass, so the batch gets a new one.
func (l *lifetime) isStray(b batch.Batch) bool {
	return b.HasDeleteHorizon() && l.old.IsStray(b.BaseTimestamp()-l.age)
}

// hasEarlyHorizon reports whether a dirty batch has a horizon already, as one from another copy of the
// log may. The records that it deletes can still be in this copy, so it gets a new horizon.
func (f *filter) hasEarlyHorizon(b batch.Batch, l *lifetime) bool {
	return b.HasDeleteHorizon() && b.LastOffset() >= f.from && b.BaseTimestamp() < l.horizon
}

// data decides on a batch of records.
func (f *filter) data(b batch.Batch) (batch.Batch, error) {
	first, last := b.BaseOffset(), b.LastOffset()
	switch {
	case first >= f.end:
		return b, nil
	case b.RecordCount() == 0, first >= f.from && last < f.end && !f.keys.anyNewest(first, last):
		return nil, nil // aborted batches are among these: their records are not in the map
	}
	s, err := f.choose(b)
	if err != nil || s.count == 0 {
		return nil, err
	}
	horizon := s.tombstones && (!b.HasDeleteHorizon() || f.hasEarlyHorizon(b, &f.tombstones)) && last < f.end && !f.isPartial
	if horizon && last < f.from {
		f.unmapped, horizon = true, false
	}
	horizon = horizon || (s.tombstones && f.tombstones.isStray(b))
	switch {
	case horizon:
		return f.encode(b, &s, &f.tombstones)
	case s.count == b.RecordCount():
		return b, nil
	}
	return f.encode(b, &s, nil)
}

// selection is the records of a batch that stay.
type selection struct {
	body         []byte
	copied       []byte   // the header of the batch and then body, once that was copied
	used, spare  *scratch // body is not in spare
	count        int32
	maxTimestamp int64
	tombstones   bool
}

// unpack begins to read a batch. The selection has the bytes of all its records, and counts none.
func (f *filter) unpack(b batch.Batch) (selection, error) {
	err := f.records.reset(b)
	return selection{body: f.records.body, used: &f.records.unpacked, spare: &f.second, maxTimestamp: batch.None}, err
}

// beginCopy returns the header of b in the spare buffer, with room for n bytes behind it.
func (s *selection) beginCopy(b batch.Batch, n int) ([]byte, error) {
	out, err := s.spare.take(batch.HeaderSize + n)
	return append(out, b[:batch.HeaderSize]...), err
}

// endCopy replaces the body by what was appended to the result of beginCopy.
func (s *selection) endCopy(out []byte) {
	s.copied, s.body, s.used, s.spare = out, out[batch.HeaderSize:], s.spare, s.used
	s.spare.shrink()
}

// choose selects the records of a batch. It copies none if all stay.
func (f *filter) choose(b batch.Batch) (s selection, err error) {
	if s, err = f.unpack(b); err != nil {
		return s, err
	}
	body, base := s.body, b.BaseOffset()
	expired := f.tombstones.hasExpired(b) && b.LastOffset() < f.unread
	kept, err := s.beginCopy(b, len(body))
	if err != nil {
		return s, err
	}
	for uncopied := int32(0); ; { // the records from there on stay
		records, err := f.records.next()
		if len(records) == 0 {
			if uncopied > 0 {
				s.endCopy(append(kept, body[uncopied:]...))
			}
			return s, err
		}
		if base < f.from && f.keys.keys > 0 {
			f.keys.hash(records, body)
		}
		for i := range records {
			e := &records[i]
			if !f.keeps(e, base+int64(e.offsetDelta), expired) {
				if uncopied < e.start {
					kept = append(kept, body[uncopied:e.start]...)
				}
				uncopied = e.end
				continue
			}
			s.count++
			s.maxTimestamp, s.tombstones = max(s.maxTimestamp, b.BaseTimestamp()+e.timestampDelta), s.tombstones || e.tombstone
		}
	}
}

// keeps reports whether a record stays. expired is about the horizon of its batch.
func (f *filter) keeps(e *record, offset int64, expired bool) bool {
	switch {
	case offset >= f.end:
		return true
	case e.keyStart < 0 || e.tombstone && expired:
		return false
	case offset >= f.from:
		return f.keys.isNewest(offset)
	}
	return f.keys.keys == 0 || !f.keys.has(e.digest)
}

// encode returns the batch b with only the selected records, and with the horizon of life unless that is nil.
// The horizon takes the place of the base timestamp. Without it a record must have been removed.
func (f *filter) encode(b batch.Batch, s *selection, life *lifetime) (out batch.Batch, err error) {
	attributes, baseTimestamp := b.Attributes(), b.BaseTimestamp()
	if life != nil {
		attributes, baseTimestamp = attributes|attrHorizon, life.horizon
		err = f.retime(b, s, life.horizon)
	}
	if err == nil && b.Codec() != batch.CodecNone {
		err = s.compress(b)
	}
	if err != nil {
		return nil, err
	}
	if b.Timestamps() == batch.LogAppendTime {
		s.maxTimestamp = b.MaxTimestamp()
	}
	setHeader(s.copied, attributes, baseTimestamp, s.maxTimestamp, s.count)
	return s.copied, nil
}

// retime makes the timestamps of the selected records relative to the horizon.
func (f *filter) retime(b batch.Batch, s *selection, horizon int64) error {
	out, err := s.beginCopy(b, len(s.body)+int(s.count)*retimeGrowth)
	if err != nil {
		return err
	}
	f.records.resetTo(s.body, s.count, b.LastOffsetDelta())
	for shift := b.BaseTimestamp() - horizon; ; {
		records, err := f.records.next()
		if len(records) == 0 {
			s.endCopy(out)
			return err
		}
		for i := range records {
			out = records[i].appendRetimed(out, s.body, records[i].timestampDelta+shift)
		}
	}
}

// compress compresses the selected records with the codec of b.
func (s *selection) compress(b batch.Batch) error {
	out, err := s.beginCopy(b, len(s.body)+len(s.body)/4+1024) // more than any codec needs
	if err == nil {
		out, err = batch.Compress(out, s.body, b.Codec(), 0)
	}
	if err == nil {
		s.endCopy(out)
	}
	return err
}

// Bits of the attributes of a batch.
const (
	attrCodec   = 0x07
	attrHorizon = 0x40
)

// setHeader sets the fields of a batch that compaction changes, its length and its checksum.
// Package batch has a drawing of their positions.
func setHeader(b batch.Batch, attributes int16, baseTimestamp, maxTimestamp int64, records int32) {
	const posLength, posCRC, posAttributes, posBaseTimestamp, posMaxTimestamp, posRecordCount = 8, 17, 21, 27, 35, 57
	binary.BigEndian.PutUint32(b[posLength:], uint32(len(b)-batch.OverheadSize))
	binary.BigEndian.PutUint16(b[posAttributes:], uint16(attributes))
	binary.BigEndian.PutUint64(b[posBaseTimestamp:], uint64(baseTimestamp))
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(maxTimestamp))
	binary.BigEndian.PutUint32(b[posRecordCount:], uint32(records))
	binary.BigEndian.PutUint32(b[posCRC:], batch.CRC(b))
}
