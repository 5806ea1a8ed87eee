package batch

import (
	"cmp"
	"fmt"
	"math"
)

// DefaultSizeMax is the default limit for the size of a batch from a client, in bytes. It
// is Kafka's default (max.message.bytes).
const DefaultSizeMax = 1<<20 + OverheadSize

// Rules are the checks of a leader for a batch from a client. They are those of Kafka, in
// the same order and with the same classes of errors. In addition they refuse batches
// that would harm consumers or producers:
//
//   - bytes after the end of the batch, which Kafka drops silently
//   - a producer id without an epoch, a transactional batch without a producer
//     id, records whose offset deltas are not 0, 1, 2 and so on, or a record with a wrong length in a compressed
//     batch (ErrInvalidRecord)
//   - timestamps whose sum of base and delta overflows 64 bits (ErrInvalidTimestamp)
//   - records that decompress to more than DecompressedMax
//
// As in Kafka, a timestamp before 1970 is valid unless BeforeMax refuses it. Such a timestamp is treated as None when
// the greatest timestamp is computed, so it affects neither the time index nor the age of a segment.
//
// For a payload that its codec cannot read, and for a codec that does not exist, Kafka
// returns an unknown server error (−1). Validate returns ErrCorrupt in the first case, and ErrUnsupportedCodec in the
// second.
//
// The zero value is right for a topic with Kafka's default configuration, except that it
// does not limit timestamps in the future. Validate does not change the Rules.
type Rules struct {
	SizeMax         int           // the limit for the whole compressed batch, in bytes; 0 means DefaultSizeMax
	DecompressedMax int           // the limit for the decompressed records; 0 means DefaultDecompressedMax
	KeysRequired    bool          // refuses records with a null key, as a compacted topic does
	Timestamps      TimestampType // the timestamp type of the topic
	// BeforeMax and AfterMax limit how far a timestamp may be before or after Now, in ms. The value 0 means no limit.
	// They apply to CreateTime only.
	BeforeMax, AfterMax int64
	Now                 int64 // the current time, in ms since 1970
	// Coordinator is set for batches from the local transaction or group coordinator. It
	// may write control records, and data without a sequence.
	Coordinator bool
	// Budget, if it is not nil, is charged for the memory that decompression needs.
	Budget Budget
}

// Validated is the result of Validate for a valid batch.
type Validated struct {
	// MaxTimestamp is the largest timestamp of the records, or None if no record has one.
	// The header, which the producer wrote, may have another value.
	MaxTimestamp int64
	// OffsetOfMax is the offset delta of the first record with MaxTimestamp, or None if
	// no record has a timestamp.
	OffsetOfMax int64
}

// Validate checks whether b may be stored. b may be any bytes, and must be exactly one
// batch. For a valid batch nothing is allocated, except by a codec whose pool is empty.
// Validate is safe for concurrent use.
//
// Validate returns these errors:
//   - A *FormatError or a *RecordError that wraps ErrCorrupt, ErrLegacyMagic, ErrInvalidRecord, ErrInvalidTimestamp
//     or ErrTooLarge.
//   - A *RecordsError if several records are bad.
//   - An error that wraps ErrUnsupportedCodec or an error of Decompress.
func (r *Rules) Validate(b Batch) (Validated, error) {
	var h Header
	if len(b) >= HeaderSize {
		h.Decode(b)
	}
	return r.ValidateDecoded(b, &h)
}

// ValidateDecoded does the same as Validate for a caller that has decoded the header of b into h.
// If b is shorter than a header, h is the zero value.
func (r *Rules) ValidateDecoded(b Batch, h *Header) (Validated, error) {
	if err := r.checkOutside(b, h); err != nil {
		return Validated{}, err
	}
	if h.Codec() != CodecNone {
		return r.walkCompressed(h, b[HeaderSize:])
	}
	return r.walk(h, b[HeaderSize:])
}

// checkOutside checks all but the records.
func (r *Rules) checkOutside(b Batch, h *Header) error {
	if len(b) < HeaderSize || h.Size != len(b) || len(b) > math.MaxInt32 || b[posMagic] != Magic {
		return refuseFrame(b)
	}
	if h.BaseOffset != 0 && !r.Coordinator {
		return invalid(posBaseOffset, "base offset %d is not 0", h.BaseOffset)
	}
	if len(b) > r.sizeMax() {
		return &FormatError{Pos: posLength, Reason: fmt.Sprintf("%d bytes, at most %d are allowed", len(b), r.sizeMax()), Err: ErrTooLarge}
	}
	if CRC(b) != h.CRC {
		return cmp.Or(b.CheckCRC(), corrupt(posCRC, "the batch changed while it was checked"))
	}
	return r.checkHeader(h)
}

// sizeMax returns the limit for the size of a batch.
func (r *Rules) sizeMax() int {
	if r.SizeMax == 0 {
		return DefaultSizeMax
	}
	return r.SizeMax
}

func (r *Rules) walkCompressed(h *Header, packed []byte) (Validated, error) {
	records, err := unpack(buffer{}, packed, h.Codec(), r.DecompressedMax, r.Budget)
	defer records.release()
	if err != nil {
		return Validated{}, err
	}
	if !records.isInFile() {
		return r.walk(h, records.B)
	}
	var v Validated
	if failed := records.loan.Guard(func() { v, err = r.walk(h, records.B) }); failed == nil {
		return v, err
	}
	inMemory, err := records.again(packed, h.Codec())
	if err != nil {
		return Validated{}, err
	}
	return r.walk(h, inMemory)
}

// refuseFrame returns why b is not exactly one batch.
func refuseFrame(b Batch) error {
	switch size, err := Frame(b); {
	case err == ErrShort:
		return invalid(0, "no batch in %d bytes", len(b))
	case err != nil:
		return err
	case size > int64(len(b)):
		return invalid(posLength, "batch of %d bytes in %d", size, len(b))
	case size < int64(len(b)):
		return invalid(int(size), "%d bytes behind the batch", int64(len(b))-size)
	}
	return &FormatError{Pos: posLength, Reason: fmt.Sprintf("%d bytes are more than a batch can have", len(b)), Err: ErrTooLarge}
}

// checkHeader checks the rules that need only the header.
func (r *Rules) checkHeader(h *Header) error {
	switch {
	case h.LastOffsetDelta < 0 || h.LastOffsetDelta == math.MaxInt32:
		return invalid(posLastOffsetDelta, "last offset delta %d", h.LastOffsetDelta)
	case h.RecordCount <= 0 && !r.Coordinator, h.RecordCount < 0:
		return invalid(posRecordCount, "record count %d", h.RecordCount)
	case h.RecordCount-1 != h.LastOffsetDelta && !r.Coordinator:
		return invalid(posRecordCount, "record count %d with last offset delta %d", h.RecordCount, h.LastOffsetDelta)
	case h.IsControl() && !r.Coordinator:
		return invalid(posAttributes, "control batch from a client")
	case h.Producer.ID >= 0 && h.BaseSequence < 0 && !r.Coordinator:
		return invalid(posBaseSequence, "producer id %d with base sequence %d", h.Producer.ID, h.BaseSequence)
	case h.Producer.ID >= 0 && h.Producer.Epoch < 0:
		return invalid(posProducerEpoch, "producer id %d with epoch %d", h.Producer.ID, h.Producer.Epoch)
	case h.Producer.ID < 0 && h.IsTransactional():
		return invalid(posProducerID, "transactional batch without a producer id")
	case h.Codec() > CodecZstd:
		return &FormatError{Pos: posAttributes, Reason: h.Codec().String(), Err: ErrUnsupportedCodec}
	}
	// Only the log may set LogAppendTime. On a topic with CreateTime such a batch from a
	// producer counts as CreateTime if it has a timestamp.
	if h.Timestamps() == LogAppendTime && (r.Timestamps == LogAppendTime || h.MaxTimestamp == None) {
		return &FormatError{Pos: posAttributes, Reason: "LogAppendTime from a client", Err: ErrInvalidTimestamp}
	}
	return nil
}

// walk checks all records in one pass. It stops at the first damaged record, but collects
// all records that only break a rule. A record is reported for the first rule that it breaks,
// so the checks have Kafka's order: the key, then the timestamp, and then our own rule for offsets.
func (r *Rules) walk(h *Header, records []byte) (Validated, error) {
	count := int(h.RecordCount)
	if int64(count)*recordSizeMin > int64(len(records)) {
		return Validated{}, invalid(posRecordCount, "record count %d in %d bytes", count, len(records))
	}
	var w walker
	w.b = records
	w.count = count
	w.stop = count
	w.baseTimestamp = h.BaseTimestamp
	w.low, w.high = r.window()
	v := Validated{MaxTimestamp: None, OffsetOfMax: None}
	for e := &w.record; w.index < count; {
		if !w.Next() {
			return Validated{}, w.err
		}
		if r.refusesKey(e.Key == nil) {
			w.noteBad(ErrInvalidRecord, "null key in a compacted topic")
		}
		if e.Timestamp < w.low || e.Timestamp > w.high || (e.Timestamp < h.BaseTimestamp) != (e.TimestampDelta < 0) {
			if r.refusesTime(e.Timestamp, h.BaseTimestamp, e.TimestampDelta) {
				w.noteBad(ErrInvalidTimestamp, "timestamp %d", e.Timestamp)
			}
		}
		if e.Timestamp > v.MaxTimestamp {
			v.MaxTimestamp, v.OffsetOfMax = e.Timestamp, int64(e.OffsetDelta)
		}
		if e.OffsetDelta != w.expected || e.OffsetDelta > h.LastOffsetDelta {
			w.otherOffset(r, h)
		}
		w.expected++
	}
	w.checkEnd()
	if w.err != nil {
		return Validated{}, w.err
	}
	if w.bad.count > 0 {
		return Validated{}, w.bad.err()
	}
	return v, nil
}

// walker is the state of walk. In one struct it stays in memory, and is not saved and loaded again
// around each call.
type walker struct {
	Records
	expected  int32 // offset delta of the record
	low, high int64 // see window
	bad       badRecords
}

// noteBad records that the current record breaks a rule.
func (w *walker) noteBad(err error, reason string, value ...int64) {
	w.bad.add(w.index-1, int(w.pos)-w.record.Size, err, reason, value...)
}

// otherOffset handles a record whose offset delta is not the next one. Only the offsets of a
// coordinator may have gaps.
func (w *walker) otherOffset(r *Rules, h *Header) {
	delta := w.record.OffsetDelta
	if !r.Coordinator || delta < w.expected || delta > h.LastOffsetDelta {
		w.noteBad(ErrInvalidRecord, "offset delta %d", int64(delta))
	}
	if r.Coordinator {
		w.expected = max(w.expected, min(delta, h.LastOffsetDelta))
	}
}

// window returns the range of timestamps that are valid without a further check.
func (r *Rules) window() (low, high int64) {
	low, high = max(r.Now, 0)-math.MaxInt64, math.MaxInt64 // Kafka refuses a timestamp whose age overflows.
	if r.BeforeMax > 0 && r.Now > math.MinInt64+r.BeforeMax {
		low = max(low, r.Now-r.BeforeMax)
	}
	if r.AfterMax > 0 && r.Now < math.MaxInt64-r.AfterMax {
		high = r.Now + r.AfterMax
	}
	return low, high
}

// refusesTime reports whether a timestamp is invalid. walk calls it for timestamps
// outside the window, and for those whose sum of base and delta overflowed.
func (r *Rules) refusesTime(timestamp, base, delta int64) bool {
	if r.Timestamps == LogAppendTime {
		return false // the log's clock will replace it
	}
	if (timestamp < base) != (delta < 0) {
		return true
	}
	low, high := r.window()
	return timestamp != None && (timestamp < low || timestamp > high)
}

// refusesKey reports whether a record is invalid because of its key.
func (r *Rules) refusesKey(null bool) bool { return null && r.KeysRequired }
