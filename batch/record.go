package batch

import (
	"bytes"
	"iter"
)

// Record is one record of a batch. Key, Value and Headers alias the batch, or
// the buffer of the Records that decompressed it.
type Record struct {
	Offset         int64
	Timestamp      int64 // ms; None: no timestamp. With LogAppendTime it is that of the batch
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
		pos := 0
		var size int32
		for range h.n {
			size, pos = varint(h.b, pos)
			key := h.b[pos : pos+int(size) : pos+int(size)]
			pos += int(size)
			var value []byte
			if size, pos = varint(h.b, pos); size >= 0 {
				value = h.b[pos : pos+int(size) : pos+int(size)]
				pos += int(size)
			}
			if !yield(key, value) {
				return
			}
		}
	}
}

// Append appends copies of all headers to dst. The copies stay valid when the batch is
// gone.
func (h Headers) Append(dst []RecordHeader) []RecordHeader {
	for key, value := range h.All() {
		dst = append(dst, RecordHeader{Key: string(key), Value: append(value[:0:0], value...)})
	}
	return dst
}

// layout has the positions of the parts of one encoded record. A start of −1 means null.
type layout struct {
	end                  int // position of the next record
	timestampDelta       int64
	offsetDelta          int32
	keyStart, keyEnd     int
	valueStart, valueEnd int
	headers              int // number
	headersStart         int
}

// Reasons for refusing a record. They are constants, so that scan allocates nothing.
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

// scan checks the structure of the record at b[pos:] and fills in l. It returns "" or the
// reason for refusing the record. Validation and iteration share it, and the package
// spends most of its time here. That is why short numbers are decoded inline.
func (l *layout) scan(b []byte, pos int) string {
	size, ok := short(b, pos)
	if ok {
		pos++
	} else if size, ok = double(b, pos); ok {
		pos += 2
	} else if size, pos = varint(b, pos); pos < 0 {
		return reasonVarint
	}
	if size < 1 || int(size) > len(b)-pos {
		return reasonLength
	}
	l.end = pos + int(size)
	b = b[:l.end]                                             // nothing below reads past the record
	if pos+4 <= len(b) && b[pos+1]|b[pos+2]|b[pos+3] < 0x80 { // after the attributes, which are unused
		l.timestampDelta, l.offsetDelta, size = int64(unzig(b[pos+1])), unzig(b[pos+2]), unzig(b[pos+3])
		pos += 4
	} else if pos+5 <= len(b) && b[pos+1]|b[pos+3]|b[pos+4] < 0x80 { // From the 65th record on, the offset delta has two bytes.
		delta := int32(b[pos+2]&0x7f) | int32(b[pos+3])<<7
		l.timestampDelta, l.offsetDelta, size = int64(unzig(b[pos+1])), delta>>1^-(delta&1), unzig(b[pos+4])
		pos += 5
	} else if size, pos = l.scanDeltas(b, pos+1); pos < 0 {
		return reasonVarint
	}
	if l.keyStart = -1; size >= 0 {
		if int(size) > len(b)-pos {
			return reasonKey
		}
		l.keyStart = pos
		pos += int(size)
		l.keyEnd = pos
	}
	if size, ok = short(b, pos); ok {
		pos++
	} else if size, ok = double(b, pos); ok {
		pos += 2
	} else if size, pos = varint(b, pos); pos < 0 {
		return reasonVarint
	}
	if l.valueStart = -1; size >= 0 {
		if int(size) > len(b)-pos {
			return reasonValue
		}
		l.valueStart = pos
		pos += int(size)
		l.valueEnd = pos
	}
	if pos+1 == len(b) && b[pos] == 0 {
		l.headers, l.headersStart = 0, len(b)
		return ""
	}
	if size, pos = varint(b, pos); pos < 0 {
		return reasonVarint
	}
	l.headers, l.headersStart = int(size), pos
	return scanHeaders(b, pos, int(size))
}

// scanDeltas scans the two deltas at b[pos:], and returns the length of the key as varint does.
func (l *layout) scanDeltas(b []byte, pos int) (keySize int32, next int) {
	if delta, ok := short(b, pos); ok {
		l.timestampDelta, pos = int64(delta), pos+1
	} else if l.timestampDelta, pos = varlong(b, pos); pos < 0 {
		return 0, -1
	}
	if delta, ok := short(b, pos); ok {
		l.offsetDelta, pos = delta, pos+1
	} else if delta, ok = double(b, pos); ok {
		l.offsetDelta, pos = delta, pos+2
	} else if l.offsetDelta, pos = varint(b, pos); pos < 0 {
		return 0, -1
	}
	if size, ok := short(b, pos); ok {
		return size, pos + 1
	}
	return varint(b, pos)
}

// scanHeaders checks n headers that must fill b[pos:].
func scanHeaders(b []byte, pos, n int) string {
	if n < 0 || n > len(b)-pos {
		return reasonHeaderCount
	}
	var size int32
	for range n {
		if size, pos = varint(b, pos); pos < 0 {
			return reasonVarint
		}
		if size < 0 {
			return reasonHeaderKey
		}
		if int(size) > len(b)-pos {
			return reasonHeader
		}
		if size, pos = varint(b, pos+int(size)); pos < 0 {
			return reasonVarint
		}
		if size > 0 {
			if int(size) > len(b)-pos {
				return reasonHeader
			}
			pos += int(size)
		}
	}
	if pos != len(b) {
		return reasonLeftover
	}
	return ""
}
