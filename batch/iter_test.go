package batch

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// guardedBytes is the size of the memory that guarded returns.
const guardedBytes = 1 << 20

// guarded returns memory that is followed by a page which faults. Its capacity includes that page, so that Go's checks of
// slices do not hide a mistake.
func guarded(t testing.TB) []byte {
	pages, err := unix.Mmap(-1, 0, 2*guardedBytes, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Munmap(pages) })
	if err := unix.Mprotect(pages[:guardedBytes], unix.PROT_READ|unix.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	return pages[:guardedBytes]
}

// modelReader decodes records a byte at a time, as doc.go describes them. It shares no code with Records.
type modelReader struct {
	rest  []byte
	isBad bool
}

func (m *modelReader) take(n int) []byte {
	if n < 0 || n > len(m.rest) {
		m.isBad = true
		return []byte{0}
	}
	taken := m.rest[:n]
	m.rest = m.rest[n:]
	return taken
}

func (m *modelReader) unsigned(bytesMax int) (u uint64) {
	for i := range bytesMax {
		c := m.take(1)[0]
		u += uint64(c%128) << (7 * i)
		if c < 128 {
			return u
		}
	}
	m.isBad = true
	return 0
}

func fromZigzag(u uint64) int64 {
	if u%2 == 1 {
		return -int64(u/2) - 1
	}
	return int64(u / 2)
}

func (m *modelReader) int32() int   { return int(fromZigzag(m.unsigned(5) % (1 << 32))) }
func (m *modelReader) int64() int64 { return fromZigzag(m.unsigned(10)) }

func (m *modelReader) field() []byte {
	if n := m.int32(); n >= 0 {
		return m.take(n)
	}
	return nil
}

// decoded is a record with its headers in a form that can be compared.
type decoded struct {
	Record
	headers []RecordHeader
}

func (m *modelReader) record(h Header) (d decoded) {
	before := len(m.rest)
	body := modelReader{rest: m.take(m.int32())}
	d.Size = before - len(m.rest)
	body.take(1)
	d.TimestampDelta = body.int64()
	d.Timestamp = h.BaseTimestamp + d.TimestampDelta
	if h.Timestamps() == LogAppendTime {
		d.Timestamp = h.MaxTimestamp
	}
	d.OffsetDelta = int32(body.int32())
	d.Offset = h.BaseOffset + int64(d.OffsetDelta)
	d.Key = body.field()
	d.Value = body.field()
	count := body.int32()
	for i := 0; i < count && !body.isBad; i++ {
		key := body.field()
		body.isBad = body.isBad || key == nil
		d.headers = append(d.headers, RecordHeader{string(key), body.field()})
	}
	m.isBad = m.isBad || body.isBad || count < 0 || len(body.rest) > 0
	return d
}

// modelRecords returns the records before the first invalid one, and whether the batch is valid.
func modelRecords(h Header, records []byte) (all []decoded, isValid bool) {
	m := modelReader{rest: records}
	for range h.RecordCount {
		d := m.record(h)
		if m.isBad {
			return all, false
		}
		all = append(all, d)
	}
	return all, len(m.rest) == 0 && h.RecordCount >= 0
}

// compareWithModel decodes records at the end of memory, which is from guarded.
func compareWithModel(memory, records []byte, count int32, isAppendTime bool) error {
	h := Header{BaseOffset: 1000, BaseTimestamp: 2000, MaxTimestamp: 3000, RecordCount: count, Producer: NoProducer}
	if isAppendTime {
		h.Attributes = attrAppendTime
	}
	b := Batch(memory[len(memory)-HeaderSize-len(records):])
	copy(b, raw(h, records))
	want, isValid := modelRecords(h, b[HeaderSize:])

	var r Records
	var got []decoded
	pos := 0
	for r.Reset(b); r.Next(); {
		d := decoded{Record: *r.Record()}
		d.headers = d.Headers.Append(nil)
		if cap(d.Key) != len(d.Key) || cap(d.Value) != len(d.Value) || d.Headers.Len() != len(d.headers) {
			return fmt.Errorf("record %d has spare capacity, or a wrong count of headers", len(got))
		}
		d.Headers = Headers{}
		got = append(got, d)
		pos += d.Size
	}
	if !reflect.DeepEqual(got, want) || (r.Err() == nil) != isValid || r.Next() {
		return fmt.Errorf("got %+v and the error %v; want %+v, valid: %v", got, r.Err(), want, isValid)
	}
	if bad, ok := errors.AsType[*RecordError](r.Err()); ok && (bad.Index != len(want) || bad.Pos != pos) {
		return fmt.Errorf("%v; want record %d at byte %d", bad, len(want), pos)
	}
	if _, err := (&Rules{Coordinator: true}).Validate(b); err == nil && !isValid {
		return errors.New("the batch has passed validation")
	}
	return nil
}

// decoderSamples returns the records of batches, two in each, with numbers of all sizes.
func decoderSamples() (samples [][]byte) {
	long := make([]byte, 64)
	headers := []RecordHeader{{"a", []byte("b")}, {"", nil}, {string(long), long}}
	all := []DraftRecord{
		{},
		{Timestamp: 63, Key: []byte{}, Value: []byte{}},
		{Timestamp: -65, Key: long, Value: long},
		{Timestamp: 1 << 62, Key: []byte("k"), Value: []byte("v"), Headers: headers},
		{Timestamp: 1 << 13, Headers: headers[:2]},
	}
	for i, r := range all {
		first := appendPlainRecord(nil, r, 0, 0)
		samples = append(samples, appendPlainRecord(first, all[(i+1)%len(all)], 0, 1<<(5*i)))
	}
	return samples
}

// TestRecords_EachByteDamaged cuts records at each position, and replaces each of their bytes.
func TestRecords_EachByteDamaged(t *testing.T) {
	memory := guarded(t)
	check := func(records []byte, count int32) {
		if err := compareWithModel(memory, records, count, len(records)%2 == 0); err != nil {
			t.Fatalf("%d records in %x: %v", count, records, err)
		}
	}
	for _, sample := range decoderSamples() {
		for count := range int32(5) {
			check(sample, count-1)
		}
		for pos, was := range sample {
			check(sample[:pos], 2)
			for _, c := range []byte{0, 1, 2, 0x7e, 0x80, 0xff, was - 2, was + 2} {
				damaged := slices.Clone(sample)
				damaged[pos] = c
				check(damaged, 2)
			}
		}
	}
}

func FuzzDecoder(f *testing.F) {
	for _, sample := range decoderSamples() {
		f.Add(sample, int8(2), false)
	}
	f.Add(unhex(f, "9e8000 00 8000 8080808070 818000 8000 8000"), int8(1), true) // numbers that are longer than necessary
	f.Add(unhex(f, "14 00 00 00 feffffff0f 01 00"), int8(1), false)              // the longest key
	memory := guarded(f)
	f.Fuzz(func(t *testing.T, records []byte, count int8, isAppendTime bool) {
		records = records[:min(len(records), guardedBytes-HeaderSize)]
		if err := compareWithModel(memory, records, int32(count), isAppendTime); err != nil {
			t.Fatal(err)
		}
	})
}
