package batch

import (
	"bytes"
	"iter"
)

// Record is one record of a batch. Key, Value and Headers alias the batch, or
// the buffer of the Records that decompressed it.
type Record struct {
	Offset         int64
	Timestamp      int64 // in Unix milliseconds, or None; with LogAppendTime, the timestamp of the batch
	TimestampDelta int64 // as stored
	OffsetDelta    int32
	Size           int    // in bytes, length prefix included, decompressed
	Key, Value     []byte // nil is null
	Headers        Headers
}

// RecordHeader is one header of a record. A nil Value is null.
type RecordHeader struct {
	Key   string
	Value []byte
}

// Headers are the headers of a record in stored order. Keys may repeat. The zero value
// has no headers. Headers alias the same bytes as their record.
type Headers struct {
	n int
	b []byte // the encoded headers, already checked
}

// Len returns the number of headers.
func (h Headers) Len() int { return h.n }

// Clone returns a copy that aliases nothing.
func (h Headers) Clone() Headers { return Headers{h.n, bytes.Clone(h.b)} }

// CloneTo is Clone, but appends the bytes of the copy to buf, and also returns the extended buffer.
func (h Headers) CloneTo(buf []byte) (Headers, []byte) {
	if h.n == 0 {
		return Headers{}, buf
	}
	buf = append(buf, h.b...)
	return Headers{h.n, buf[len(buf)-len(h.b):]}, buf
}

// All iterates over keys and values in order. A nil value is null. They are valid as long as
// their record.
func (h Headers) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var pos uint
		for range h.n {
			var key, value []byte
			key, pos = checkedField(h.b, pos)
			value, pos = checkedField(h.b, pos)
			if !yield(key, value) {
				return
			}
		}
	}
}

// Get returns the value of the last header with the given key, as Kafka's lastHeader does, and reports whether there
// is one. A nil value is null. It is valid as long as its record.
func (h Headers) Get(key string) (value []byte, found bool) {
	for k, v := range h.All() {
		if string(k) == key {
			value, found = v, true
		}
	}
	return value, found
}

// Append appends copies of all headers to dst. The copies stay valid when the batch is
// gone.
func (h Headers) Append(dst []RecordHeader) []RecordHeader {
	for key, value := range h.All() {
		dst = append(dst, RecordHeader{Key: string(key), Value: append(value[:0:0], value...)})
	}
	return dst
}

// checkedField returns the key or value of a header at b[pos:], which decode has accepted, and the position after it.
func checkedField(b []byte, pos uint) (field []byte, next uint) {
	length, pos := number(b, pos, varint)
	if isNegative(length) {
		return nil, pos
	}
	next = pos + uint(length/2)
	return b[pos:next:next], next
}

// Reasons for refusing a record. They are constants, so that Next allocates nothing.
const (
	reasonLength      = "length leads past the end of the records"
	reasonVarint      = "number is cut off or too long"
	reasonKey         = "key leads past the end of the record"
	reasonValue       = "value leads past the end of the record"
	reasonHeaderCount = "header count is negative or more than the record has room for"
	reasonHeader      = "header leads past the end of the record"
	reasonHeaderKey   = "header key is null"
	reasonLeftover    = "bytes left over behind the last header"
)

// decode sets h to the headers at b[pos:], which begin with their count and must fill b. It returns "" or the reason for
// refusing them.
func (h *Headers) decode(b []byte, pos uint) string {
	end := uint(len(b))
	count, pos := number(b, pos, varint)
	if isNegative(count) || pos+uint(count/2) > end {
		return pastEnd(b, pos, reasonHeaderCount)
	}
	h.n = int(count / 2)
	h.b = b[pos:]
	var length uint64
	for range h.n {
		length, pos = number(b, pos, varint)
		if isNegative(length) {
			return reasonHeaderKey
		}
		if pos+uint(length/2) > end {
			return pastEnd(b, pos, reasonHeader)
		}
		length, pos = number(b, pos+uint(length/2), varint)
		if isNegative(length) {
			continue
		}
		if pos+uint(length/2) > end {
			return pastEnd(b, pos, reasonHeader)
		}
		pos += uint(length / 2)
	}
	if pos != end {
		return reasonLeftover
	}
	return ""
}

// pastEnd returns the reason for refusing a field at b[pos:]. That is reason, unless an earlier number was refused.
func pastEnd(b []byte, pos uint, reason string) string {
	if pos > uint(len(b)) {
		return reasonVarint
	}
	return reason
}
