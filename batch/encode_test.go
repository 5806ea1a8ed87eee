package batch

import (
	"bytes"
	"fmt"
	"testing"
)

// encoderCase is one record in the middle of a batch.
type encoderCase struct {
	delta              int64
	index              uint16
	keySize, valueSize int16 // negative: null
	headers            uint8
	spare              int8 // room after the record; negative: the buffer must grow
}

// encoderContent has the bytes of keys and values.
var encoderContent = bytes.Repeat([]byte("0123456789a"), 3000)

func contentOf(size int16) []byte {
	if size < 0 {
		return nil
	}
	return encoderContent[size%7:][:size]
}

// compare encodes the record in both ways at the end of memory, which is from guarded. Each must write the bytes of
// appendPlainRecord, and change no others.
func (c encoderCase) compare(memory []byte) error {
	const base, margin = 1000, 8
	r := DraftRecord{Timestamp: base + c.delta, Key: contentOf(c.keySize), Value: contentOf(c.valueSize)}
	for i := range int16(c.headers) {
		r.Headers = append(r.Headers, RecordHeader{string(contentOf(i)), contentOf(i - 1)})
	}
	index := int(c.index) + 1
	want := appendPlainRecord(bytes.Repeat([]byte{0xff}, margin), r, base, index)
	room := max(len(want)+int(c.spare), margin)
	for way, add := range []func(*encoder, int64, []byte, []byte, []RecordHeader){(*encoder).add, (*encoder).addAny} {
		b := memory[len(memory)-room:]
		copy(b, bytes.Repeat([]byte{0xff}, room))
		e := encoder{b: b[:margin:room], count: index, baseTimestamp: base, maxTimestamp: base}
		add(&e, r.Timestamp, r.Key, r.Value, r.Headers)
		if !bytes.Equal(e.b, want) {
			return fmt.Errorf("way %d has written %x, want %x", way, e.b, want)
		}
		if e.count != index+1 || e.maxTimestamp != max(base, r.Timestamp) || (e.err != nil) != overflows(r.Timestamp, base) {
			return fmt.Errorf("way %d has the count %d, the timestamp %d and the error %v", way, e.count, e.maxTimestamp, e.err)
		}
		if c.spare >= 0 && (&e.b[0] != &b[0] || bytes.Count(b[len(want):], []byte{0xff}) != int(c.spare)) {
			return fmt.Errorf("way %d has allocated, or has written after the record", way)
		}
	}
	return nil
}

// TestEncoder_Limits has the records on both sides of each limit of a brief record, and of each size of a number.
func TestEncoder_Limits(t *testing.T) {
	memory := guarded(t)
	check := func(c encoderCase) {
		for c.spare = -1; c.spare <= 1; c.spare++ {
			if err := c.compare(memory); err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
		}
	}
	for _, index := range []uint16{0, 62, 63, 8190, 8191} {
		for _, keySize := range []int16{-1, 0, 1, 63, 64} {
			for _, valueSize := range []int16{-1, 0, 55, 56, 57, 58, 63, 64, 4095, 4096, 8184, 8191, 8192} {
				for _, delta := range []int64{0, 63, 64, -1, -2000} {
					check(encoderCase{delta: delta, index: index, keySize: keySize, valueSize: valueSize})
				}
			}
		}
	}
	for _, headers := range []uint8{1, 3, 63, 64, 66} {
		check(encoderCase{headers: headers})
	}
}

func FuzzEncoder(f *testing.F) {
	f.Add(int64(0), uint16(0), int16(-1), int16(100), uint8(0), int8(0))
	f.Add(int64(60), uint16(70), int16(12), int16(40), uint8(2), int8(-1))
	memory := guarded(f)
	f.Fuzz(func(t *testing.T, delta int64, index uint16, keySize, valueSize int16, headers uint8, spare int8) {
		if err := (encoderCase{delta, index, keySize, valueSize, headers, spare}).compare(memory); err != nil {
			t.Fatal(err)
		}
	})
}
