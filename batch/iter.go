package batch

// recordSizeMin is the size of the smallest record: null key, null value, no headers.
const recordSizeMin = 7

// Records iterates over the records of a batch:
//
//	records.Reset(b)
//	for records.Next() {
//		use(records.Record())
//	}
//	err := records.Err()
//
// It checks the structure (lengths, counts, no bytes left over) but accepts any offsets
// and timestamps, because Kafka stores them. The zero value is ready for use. Reuse a
// Records: it then allocates nothing in steady state. Do not copy it while it is in use.
type Records struct {
	//lint:ignore U1000 owner.Inside uses it.
	recordsAccess

	// Limit is the largest size of the decompressed records, in bytes. The default is DefaultDecompressedMax. Set it
	// before Reset.
	Limit int

	b      []byte // the records, decompressed
	buffer buffer
	lease  lease // of buffer
	source Batch // that was decompressed, if b is in a temporary file; otherwise nil
	// Of the header.
	baseOffset, baseTimestamp, maxTimestamp int64
	count                                   int
	appendTime                              bool

	pos    uint
	index  int // of the record that Next returns next
	stop   int // index from which Next takes its slow path: count, or 0 after an error and while b is in a file
	record Record
	err    error
}

// Reset starts the iteration over the records of b, which must come from Parse. It
// decompresses them if necessary, into a buffer that it keeps until Close or the next
// Reset. Keys, values and headers of records are valid until then. If decompression fails, Err returns the error.
func (r *Records) Reset(b Batch) {
	r.pos, r.index, r.err, r.source = 0, 0, nil, nil
	if len(b) < HeaderSize {
		r.fail("the batch has no complete header", ErrShort)
		return
	}
	r.b = b[HeaderSize:]
	r.baseOffset, r.baseTimestamp, r.maxTimestamp = b.BaseOffset(), b.BaseTimestamp(), b.MaxTimestamp()
	r.count, r.appendTime = int(b.RecordCount()), b.Timestamps() == LogAppendTime
	r.stop = r.count
	if r.count < 0 {
		r.fail("record count is negative", ErrInvalidRecord)
		return
	}
	if c := b.Codec(); c != CodecNone && len(r.b) > 0 {
		if !r.lease.renew() {
			r.buffer = buffer{}
		}
		var err error
		r.buffer, err = unpack(r.buffer, r.b, c, r.Limit, nil)
		if r.b = r.buffer.B; err != nil {
			r.fail("none can be decompressed", err)
		}
		if r.buffer.isInFile() {
			r.source = b
			r.stop = 0
		}
	}
}

// Next advances to the next record and reports whether there is one. It returns false
// after the last record and at the first invalid one; Err distinguishes the two.
func (r *Records) Next() bool {
	// This is the only decoder of records, and validation uses it too. It stores each field as soon as it is known, and
	// makes no call for a usual record, because the processor has too few registers to keep the fields. That is also why
	// the key and the value share no function, which the compiler would not inline.
	if r.index >= r.stop {
		return r.nextSlowly()
	}
	e := &r.record
	length, pos := number(r.b, r.pos, varint)
	end := pos + uint(length/2)
	if isNegative(length) || length == 0 || end > uint(len(r.b)) {
		return r.refuse(pastEnd(r.b, pos, reasonLength))
	}
	b := r.b[:end:end] // Nothing below can read past the record.
	e.Size = int(end - r.pos)
	pos++ // The attributes are unused.

	delta, pos := number(b, pos, varlong)
	e.TimestampDelta = signed(delta)
	e.Timestamp = r.timestampOf(e.TimestampDelta)

	delta, pos = number(b, pos, varint)
	e.OffsetDelta = int32(signed(delta))
	e.Offset = r.baseOffset + signed(delta)

	length, pos = number(b, pos, varint)
	if isNegative(length) {
		if e.Key != nil { // That is cheaper than a store of a pointer.
			e.Key = nil
		}
	} else {
		next := pos + uint(length/2)
		if next > end {
			return r.refuse(pastEnd(b, pos, reasonKey))
		}
		e.Key = b[pos:next:next]
		pos = next
	}

	length, pos = number(b, pos, varint)
	if isNegative(length) {
		e.Value = nil
	} else {
		next := pos + uint(length/2)
		if next > end {
			return r.refuse(pastEnd(b, pos, reasonValue))
		}
		e.Value = b[pos:next:next]
		pos = next
	}

	if pos+1 == end && b[pos] == 0 {
		if e.Headers.n > 0 {
			e.Headers = Headers{}
		}
	} else if reason := e.Headers.decode(b, pos); reason != "" {
		return r.refuse(reason)
	}
	r.pos = end
	r.index++
	return true
}

// nextSlowly is Next after an error, after the last record, and for records in a temporary file.
func (r *Records) nextSlowly() bool {
	if r.err != nil {
		return false
	}
	if r.source != nil {
		return r.nextInFile()
	}
	r.checkEnd()
	return false
}

// checkEnd sets the error if bytes follow the last record.
func (r *Records) checkEnd() {
	if r.pos != uint(len(r.b)) {
		r.refuse("bytes left over behind the last record")
	}
}

// nextInFile is Next for records in a temporary file. If the file fails, the iteration continues in memory, because
// callers would take an error for damage of the batch. The file stays mapped for the earlier records.
func (r *Records) nextInFile() (more bool) {
	source, pos, index := r.source, r.pos, r.index
	r.source = nil
	r.stop = r.count
	if failed := r.buffer.loan.Guard(func() { more = r.Next() }); failed == nil {
		r.source = source
		r.stop = 0
		return more
	}
	r.pos, r.index, r.err = pos, index, nil
	r.stop = r.count
	var err error
	r.b, err = r.buffer.again(source[HeaderSize:], source.Codec())
	if err != nil {
		r.fail("none can be decompressed", err)
	}
	return r.Next()
}

// timestampOf returns the timestamp of a record with a delta.
func (r *Records) timestampOf(delta int64) int64 {
	if r.appendTime {
		return r.maxTimestamp
	}
	return r.baseTimestamp + delta
}

// Record returns the current record. The struct is valid until the next call of Next; the
// key, value and headers are valid until Close or Reset.
func (r *Records) Record() *Record { return &r.record }

// Err returns the error that ended the iteration, or nil. It is a *RecordError that wraps
// ErrInvalidRecord, ErrShort or the error of Decompress.
func (r *Records) Err() error { return r.err }

// Close releases the buffer. r can be used again after Reset. A second Close does nothing, also on
// a copy of r.
func (r *Records) Close() {
	if r.lease.end() {
		r.buffer.release()
	}
	*r = Records{Limit: r.Limit}
}

// refuse ends the iteration at an invalid record, and returns false.
//
//go:noinline
func (r *Records) refuse(reason string) bool {
	r.fail(reason, ErrInvalidRecord)
	return false
}

func (r *Records) fail(reason string, err error) {
	r.err = &RecordError{Index: r.index, Pos: int(r.pos), Reason: reason, Err: err}
	r.stop = 0
}
