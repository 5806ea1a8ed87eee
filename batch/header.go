package batch

import (
	"encoding/binary"
	"math"
)

// Sizes and positions of the header of a record batch, magic 2.
//
//	 0        8       12       16 17       21       23       27
//	 +--------+--------+--------+--+--------+--------+--------+
//	 | base   | batch  | leader |m | crc    | attri- | last   |
//	 | offset | length | epoch  |2 | 32C    | butes  | offset | ...
//	 |        |        |        |  |        |        | delta  |
//	 +--------+--------+--------+--+--------+--------+--------+
//	27               35              43            51      53     57      61
//	 +----------------+---------------+-------------+-------+------+-------+
//	 | base timestamp | max timestamp | producer id | epoch | base | count |
//	 |                |               |             |       | seq. |       |
//	 +----------------+---------------+-------------+-------+------+-------+
//
// The CRC covers the batch from the attributes on. Base offset, length, leader epoch and
// magic are not covered.
//
// Numbers are big-endian and signed, and the length counts the bytes after its own field. The lowest three bits of
// the attributes hold the codec id. Bit 3 means LogAppendTime, bit 4 a transactional batch, bit 5 a control batch,
// and bit 6 that the base timestamp is a delete horizon.
const (
	HeaderSize = 61 // bytes before the records
	// OverheadSize is the size of the fields that batchLength does not count.
	OverheadSize = 12
	// MagicEnd is the number of bytes up to and including the magic.
	MagicEnd = 17

	posBaseOffset      = 0
	posLength          = 8
	posLeaderEpoch     = 12
	posMagic           = 16
	posCRC             = 17
	posAttributes      = 21
	posLastOffsetDelta = 23
	posBaseTimestamp   = 27
	posMaxTimestamp    = 35
	posProducerID      = 43
	posProducerEpoch   = 51
	posBaseSequence    = 53
	posRecordCount     = 57

	lengthMin = 14 // smallest batchLength of any magic
)

// Bits of the attributes.
const (
	attrCodec         = 0x07
	attrAppendTime    = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
	attrDeleteHorizon = 0x40
)

// Magic is the version of the record batch that this package reads and writes.
const Magic = 2

// None means "no producer id", "no epoch", "no sequence" or "no timestamp" in the fields
// of the format.
const None = -1

// Producer identifies one incarnation of a producer: its id and epoch.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer is the producer of a batch that is neither idempotent nor
// transactional.
var NoProducer = Producer{ID: None, Epoch: None}

// TimestampType is the source of the timestamps of a batch.
type TimestampType uint8

const (
	CreateTime    TimestampType = iota // the producer's clock, record by record
	LogAppendTime                      // the log's clock at the append, one timestamp for all records
)

// String returns Kafka's name of the type.
func (t TimestampType) String() string {
	if t == LogAppendTime {
		return "LogAppendTime"
	}
	return "CreateTime"
}

// Batch holds the bytes of exactly one record batch: header and records. Its accessors
// decode in place and allocate nothing. They require at least HeaderSize bytes, which
// Parse checks.
type Batch []byte

func (b Batch) BaseOffset() int64 { return int64(binary.BigEndian.Uint64(b[posBaseOffset:])) }

// LeaderEpoch returns the partition leader epoch. A producer sends None.
func (b Batch) LeaderEpoch() int32 { return int32(binary.BigEndian.Uint32(b[posLeaderEpoch:])) }
func (b Batch) Magic() int8        { return int8(b[posMagic]) }
func (b Batch) CRC() uint32        { return binary.BigEndian.Uint32(b[posCRC:]) }
func (b Batch) Attributes() int16  { return int16(binary.BigEndian.Uint16(b[posAttributes:])) }

func (b Batch) Codec() Codec           { return Codec(b[posAttributes+1] & attrCodec) }
func (b Batch) IsTransactional() bool  { return b[posAttributes+1]&attrTransactional != 0 }
func (b Batch) IsControl() bool        { return b[posAttributes+1]&attrControl != 0 }
func (b Batch) HasDeleteHorizon() bool { return b[posAttributes+1]&attrDeleteHorizon != 0 }
func (b Batch) Timestamps() TimestampType {
	return TimestampType(b[posAttributes+1] & attrAppendTime >> 3)
}

// LastOffsetDelta returns the last offset of the batch as produced, minus its base
// offset. Compaction may have removed the record with that offset.
func (b Batch) LastOffsetDelta() int32 {
	return int32(binary.BigEndian.Uint32(b[posLastOffsetDelta:]))
}

func (b Batch) LastOffset() int64    { return b.BaseOffset() + int64(b.LastOffsetDelta()) }
func (b Batch) NextOffset() int64    { return b.LastOffset() + 1 }
func (b Batch) BaseTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[posBaseTimestamp:])) }
func (b Batch) MaxTimestamp() int64  { return int64(binary.BigEndian.Uint64(b[posMaxTimestamp:])) }
func (b Batch) ProducerID() int64    { return int64(binary.BigEndian.Uint64(b[posProducerID:])) }
func (b Batch) ProducerEpoch() int16 { return int16(binary.BigEndian.Uint16(b[posProducerEpoch:])) }

// Producer returns the producer id and epoch.
func (b Batch) Producer() Producer { return Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch()} }

func (b Batch) BaseSequence() int32 { return int32(binary.BigEndian.Uint32(b[posBaseSequence:])) }

// LastSequence returns the sequence of the last record as produced, or None if the batch
// has no sequence.
func (b Batch) LastSequence() int32 {
	if b.BaseSequence() == None {
		return None
	}
	return AddSequence(b.BaseSequence(), b.LastOffsetDelta())
}

// RecordCount returns the number of records present. After compaction it can be less than
// LastOffsetDelta+1, down to 0.
func (b Batch) RecordCount() int32 { return int32(binary.BigEndian.Uint32(b[posRecordCount:])) }

// Stamp sets base offset and leader epoch in place. The CRC does not cover them.
func (b Batch) Stamp(baseOffset int64, leaderEpoch int32) {
	binary.BigEndian.PutUint64(b[posBaseOffset:], uint64(baseOffset))
	binary.BigEndian.PutUint32(b[posLeaderEpoch:], uint32(leaderEpoch))
}

// Header is the decoded header of one batch, without its magic, which is 2.
type Header struct {
	BaseOffset      int64
	Size            int // of the whole batch, in bytes
	LeaderEpoch     int32
	CRC             uint32
	Attributes      int16
	LastOffsetDelta int32
	BaseTimestamp   int64
	MaxTimestamp    int64
	Producer        Producer
	BaseSequence    int32
	RecordCount     int32
}

// Header decodes the header.
func (b Batch) Header() (h Header) {
	h.Decode(b)
	return h
}

// Decode sets h to the header of b. It is faster than Batch.Header, which returns a copy of the struct, because
// copying takes longer than decoding.
func (h *Header) Decode(b Batch) {
	b = b[:len(b):len(b)][:HeaderSize:HeaderSize] // a constant size spares all further checks
	h.BaseOffset = b.BaseOffset()
	h.Size = OverheadSize + int(binary.BigEndian.Uint32(b[posLength:]))
	h.LeaderEpoch = b.LeaderEpoch()
	h.CRC = b.CRC()
	h.Attributes = b.Attributes()
	h.LastOffsetDelta = b.LastOffsetDelta()
	h.BaseTimestamp = b.BaseTimestamp()
	h.MaxTimestamp = b.MaxTimestamp()
	h.Producer = b.Producer()
	h.BaseSequence = b.BaseSequence()
	h.RecordCount = b.RecordCount()
}

func (h *Header) LastOffset() int64         { return h.BaseOffset + int64(h.LastOffsetDelta) }
func (h *Header) NextOffset() int64         { return h.LastOffset() + 1 }
func (h *Header) Codec() Codec              { return Codec(h.Attributes & attrCodec) }
func (h *Header) IsTransactional() bool     { return h.Attributes&attrTransactional != 0 }
func (h *Header) IsControl() bool           { return h.Attributes&attrControl != 0 }
func (h *Header) HasDeleteHorizon() bool    { return h.Attributes&attrDeleteHorizon != 0 }
func (h *Header) Timestamps() TimestampType { return TimestampType(h.Attributes & attrAppendTime >> 3) }

// LastSequence returns the sequence of the last record as produced, or None if the batch
// has no sequence.
func (h *Header) LastSequence() int32 {
	if h.BaseSequence == None {
		return None
	}
	return AddSequence(h.BaseSequence, h.LastOffsetDelta)
}

// AddSequence returns the sequence n records after s. Sequences wrap from 2147483647 to
// 0.
func AddSequence(s, n int32) int32 {
	if s > math.MaxInt32-n {
		return n - (math.MaxInt32 - s) - 1
	}
	return s + n
}

// SubSequence returns the sequence n records before s. Sequences wrap as they do in AddSequence.
func SubSequence(s, n int32) int32 {
	if s < n {
		return math.MaxInt32 - (n - s) + 1
	}
	return s - n
}

// FollowsSequence reports whether next is the sequence directly after last. last is None
// if there is no earlier record.
func FollowsSequence(last, next int32) bool {
	return int64(next) == int64(last)+1 || next == 0 && last == math.MaxInt32
}
