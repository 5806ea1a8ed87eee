package timers

import (
	"encoding/binary"
	"math/bits"
	"strconv"
	"time"
	"unsafe"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
)

// The records of TOPIC.pending. Numbers of a fixed size are big-endian, and a varint is signed, as in Kafka's records.
//
// A timer has the key "id:" and its id, or without an id "serial:" and its serial in decimal. Its value is:
//
//	1       version, 1
//	8       time in ms since 1970, below 2^48
//	8       serial, below 2^48; it rises in the order of the input
//	varint  offset of the record in the input
//	field   key of the record
//	field   value of the record
//	varint  number of headers, each of which is a field for its key and one for its value
//
// A field is a varint with its length, or -1 for null, and then its bytes. The key "position" has the place in the input
// up to which all records are handled:
//
//	1       version, 1
//	16      topic id of the input
//	8       offset of the next record
//	4       leader epoch of the record before that, or -1
const (
	version     = 1
	headBytes   = 1 + 8 + 8
	numberBits  = 48
	positionKey = "position"
	idPrefix    = "id:"
)

// Message is oncelog.Message.
type Message struct {
	Key       []byte
	Value     []byte
	Headers   []batch.RecordHeader
	Timestamp time.Time
}

// appendKey appends the key of a timer. Its id may be nil.
func appendKey(dst, id []byte, serial uint64) []byte {
	if id == nil {
		return strconv.AppendUint(append(dst, "serial:"...), serial, 10)
	}
	return append(append(dst, idPrefix...), id...)
}

// appendValue appends the value of a timer.
func appendValue(dst []byte, at int64, serial uint64, r *batch.Record) []byte {
	dst = append(dst, version)
	dst = binary.BigEndian.AppendUint64(dst, uint64(at))
	dst = binary.BigEndian.AppendUint64(dst, serial)
	dst = binary.AppendVarint(dst, r.Offset)
	dst = appendField(appendField(dst, r.Key), r.Value)
	dst = binary.AppendVarint(dst, int64(r.Headers.Len()))
	for key, value := range r.Headers.All() {
		dst = appendField(appendField(dst, key), value)
	}
	return dst
}

func appendField(dst, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(field))), field...)
}

// decodeHead returns the time and the serial of a timer, or false and zeros if the value is none.
func decodeHead(value []byte) (at int64, serial uint64, ok bool) {
	if len(value) < headBytes || value[0] != version {
		return 0, 0, false
	}
	ms, serial := binary.BigEndian.Uint64(value[1:]), binary.BigEndian.Uint64(value[9:])
	if (ms|serial)>>numberBits != 0 {
		return 0, 0, false
	}
	return int64(ms), serial, true
}

// decodeRecord sets m to the record in a value with a valid head, and returns its offset in the input. The record shares
// the memory of the value, also for the keys of its headers. It returns false if the value is no timer.
func decodeRecord(m *Message, value []byte) (offset int64, ok bool) {
	d := decoder{rest: value[headBytes:]}
	offset = d.number()
	m.Key = d.field()
	m.Value = d.field()
	m.Headers = m.Headers[:0]
	for left := d.number(); left > 0 && !d.hasFailed; left-- {
		key := d.field()
		m.Headers = append(m.Headers, batch.RecordHeader{Key: unsafe.String(unsafe.SliceData(key), len(key)), Value: d.field()})
	}
	return offset, !d.hasFailed && len(d.rest) == 0
}

type decoder struct {
	rest      []byte
	hasFailed bool
}

func (d *decoder) number() int64 {
	number, n := binary.Varint(d.rest)
	d.hasFailed = d.hasFailed || n <= 0
	d.rest = d.rest[max(n, 0):]
	return number
}

func (d *decoder) field() []byte {
	size := d.number()
	d.hasFailed = d.hasFailed || size > int64(len(d.rest))
	if size < 0 || d.hasFailed {
		return nil
	}
	field := d.rest[:size]
	d.rest = d.rest[size:]
	return field
}

func varintBytes(n int) int { return (bits.Len(uint(n)<<1|1) + 6) / 7 }
func fieldBytes(n int) int  { return varintBytes(n) + n }

// batchBytes returns the exact size of an uncompressed batch with one record, given the bytes of its headers' fields.
func batchBytes(key, value []byte, headers, headerBytes int) int {
	const deltasAndAttributes = 3
	return batch.HeaderSize + fieldBytes(deltasAndAttributes+fieldBytes(len(key))+fieldBytes(len(value))+varintBytes(headers)+headerBytes)
}

func sizeOfRecord(r *batch.Record) int {
	n := 0
	for key, value := range r.Headers.All() {
		n += fieldBytes(len(key)) + fieldBytes(len(value))
	}
	return batchBytes(r.Key, r.Value, r.Headers.Len(), n)
}

func sizeOfMessage(m *Message) int {
	n := 0
	for _, h := range m.Headers {
		n += fieldBytes(len(h.Key)) + fieldBytes(len(h.Value))
	}
	return batchBytes(m.Key, m.Value, len(m.Headers), n)
}

// position is a place in the input.
type position struct {
	Version uint8
	Topic   storage.TopicID
	Offset  int64
	Epoch   int32
}

// decodePosition returns the zero value if a value is no position.
func decodePosition(value []byte) (p position) {
	n, err := binary.Decode(value, binary.BigEndian, &p)
	if err != nil || n != len(value) || p.Version != version || p.Offset < 0 {
		return position{}
	}
	return p
}
