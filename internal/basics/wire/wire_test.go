package wire

import (
	"errors"
	"testing"
)

// The bytes are those of Kafka's protocol guide: big-endian numbers, a string with its length
// before it, compact lengths that are one more, tagged fields as number, size and value.
func TestReader(t *testing.T) {
	r := Reader{Rest: []byte("\xff\xff\xfe\x00\x00\x01\x00\xff\xff\xff\xff\xff\xff\xff\xfd\x00\x02ab\xff\xff\x00\x00\x00\x01\x05")}
	if a, b, c, d := r.Int8(), r.Int16(), r.Int32(), r.Int64(); a != -1 || b != -2 || c != 256 || d != -3 {
		t.Errorf("%d %d %d %d", a, b, c, d)
	}
	if text, null, n, last := r.Text(), r.Nullable(), r.Count(1), r.Int8(); text != "ab" || null != nil || n != 1 || last != 5 {
		t.Errorf("%q %v %d %d", text, null, n, last)
	}
	if err := r.End(); err != nil {
		t.Error(err)
	}
	r = Reader{Flexible: true, Rest: []byte("\x03ab\x01\x00\xac\x02\x02\x00\x01\x07\x09\x02xy")}
	if text, empty, null, n := r.Text(), r.Nullable(), r.Nullable(), r.Uvarint(); text != "ab" || empty == nil || null != nil || n != 300 {
		t.Errorf("%q %v %v %d", text, empty, null, n)
	}
	fields := map[uint32]int{}
	r.Tags(func(number uint32, field *Reader) { fields[number] = len(field.Rest) })
	if err := r.End(); err != nil || len(fields) != 2 || fields[0] != 1 || fields[9] != 2 {
		t.Errorf("%v, %v", fields, err)
	}
}

func TestReader_BadInput(t *testing.T) {
	for _, c := range []struct {
		name  string
		bytes string
		read  func(*Reader)
		want  error
	}{
		{"short number", "\x00", func(r *Reader) { r.Int16() }, ErrShort},
		{"short string", "\x05ab", func(r *Reader) { r.Text() }, ErrShort},
		{"null string", "\x00", func(r *Reader) { r.Text() }, ErrNull},
		{"endless varint", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", func(r *Reader) { r.Uvarint() }, ErrShort},
		{"array larger than the input", "\xff\xff\xff\xff\x0f", func(r *Reader) { r.Count(1) }, ErrShort},
		{"tag larger than the input", "\x01\x00\xff\xff\xff\xff\x0f", func(r *Reader) { r.Tags(nil) }, ErrShort},
		{"short tag", "\x01\x00\x01\x07", func(r *Reader) { r.Tags(func(_ uint32, f *Reader) { f.Int64() }) }, ErrShort},
		{"bytes left", "\x00\x01", func(r *Reader) { r.Int8() }, ErrLeft},
	} {
		r := Reader{Rest: []byte(c.bytes), Flexible: true}
		if c.read(&r); !errors.Is(r.End(), c.want) {
			t.Errorf("%s: %v, want %v", c.name, r.End(), c.want)
		}
		if c.want != ErrLeft && (r.Int64() != 0 || r.Bytes() != nil || r.Count(1) != 0) {
			t.Errorf("%s: it goes on reading", c.name)
		}
	}
}
