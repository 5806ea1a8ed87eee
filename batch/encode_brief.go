package batch

import "unsafe"

// Most records are brief: they have no headers, a timestamp delta and a key length of one byte, and other numbers of one
// or two bytes. This file writes them with one check of the bounds, in about 130 instructions. The same code with Go's
// checks takes 165, and addAny 220. FuzzEncoder shows that both ways write the same bytes, and no others.

// The limits of a brief record, which are exclusive.
const (
	oneByteLimit    = 1 << 6 // of a number that is not negative and has one byte
	twoBytesLimit   = 1 << 13
	briefValueLimit = twoBytesLimit / 2 // so that the length of the record has two bytes too
)

// isBrief reports whether a record without headers is brief.
func isBrief(timestampDelta int64, index, keySize, valueSize int) bool {
	return uint64(timestampDelta) < oneByteLimit && index < twoBytesLimit && keySize < oneByteLimit && valueSize < briefValueLimit
}

// briefSize returns the size of a brief record after its length, and with it.
func briefSize(index, keySize, valueSize int) (size, total int) {
	size = recordSizeMin - 1 + keySize + valueSize
	if index >= oneByteLimit {
		size++
	}
	if valueSize >= oneByteLimit {
		size++
	}
	if size >= oneByteLimit {
		return size, size + 2
	}
	return size, size + 1
}

// add appends a record with the next offset. It leaves the record to addAny unless it is brief and valid, and has room.
func (e *encoder) add(timestamp int64, key, value []byte, headers []RecordHeader) {
	index := e.count
	if index == 0 {
		e.baseTimestamp = timestamp
	}
	delta := timestamp - e.baseTimestamp
	if len(headers) > 0 || timestamp < 0 || !isBrief(delta, index, len(key), len(value)) {
		e.addAny(timestamp, key, value, headers)
		return
	}
	size, total := briefSize(index, len(key), len(value))
	end := len(e.b) + total
	if uint(end) > uint(cap(e.b)) {
		e.addAny(timestamp, key, value, nil)
		return
	}
	p := unsafe.Add(unsafe.Pointer(unsafe.SliceData(e.b)), len(e.b))
	p = putShort(p, zigzagLength(size))
	p = putByte(p, 0) // attributes
	p = putByte(p, zigzagLength(int(delta)))
	p = putShort(p, zigzagLength(index))
	p = putByte(p, nullableLength(key))
	if len(key) > 0 {
		copy(briefBytes(p, len(key)), key)
		p = unsafe.Add(p, len(key))
	}
	p = putShort(p, nullableLength(value))
	*(*byte)(unsafe.Add(p, len(value))) = 0 // header count
	if e.sums(value) {
		e.copyAndSum(end-1-len(value), value)
	} else {
		copy(briefBytes(p, len(value)), value)
	}
	e.complete(end, timestamp)
}

// putByte writes the lowest byte of u at p, and returns the address after it, which must be in the record too.
func putByte(p unsafe.Pointer, u uint64) unsafe.Pointer {
	*(*byte)(p) = byte(u)
	return unsafe.Add(p, 1)
}

// putShort is putByte for a number in zig-zag form that has one or two bytes.
func putShort(p unsafe.Pointer, u uint64) unsafe.Pointer {
	if u < 0x80 {
		return putByte(p, u)
	}
	p = putByte(p, u|0x80)
	return putByte(p, u>>7)
}

// briefBytes returns the n bytes at p, for a key or a value. Unlike unsafe.Slice, it needs no check for an overflow.
func briefBytes(p unsafe.Pointer, n int) []byte { return (*[briefValueLimit]byte)(p)[:n:n] }
