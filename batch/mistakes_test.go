package batch

import (
	"errors"
	"testing"
)

func packedBatchOf(t *testing.T, value string) Batch {
	t.Helper()
	d := Draft{BuilderOptions: Plain, Records: []DraftRecord{{Timestamp: 1, Value: []byte(value)}}}
	d.Codec = CodecSnappy
	b, err := d.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestRecords_CloseOfCopy(t *testing.T) {
	mine, theirs := packedBatchOf(t, "mine"), packedBatchOf(t, "else")
	for range 20 {
		var old, first, second Records
		old.Reset(mine)
		copied := old
		old.Close()
		first.Reset(mine)
		copied.Close()
		second.Reset(theirs)
		if !first.Next() || string(first.Record().Value) != "mine" {
			t.Fatalf("the record has the value %q: %v", first.Record().Value, first.Err())
		}
		first.Close()
		second.Close()
	}
}

func TestRecords_NoBatch(t *testing.T) {
	var r Records
	r.Reset(nil)
	if r.Next() || !errors.Is(r.Err(), ErrShort) {
		t.Errorf("got %v", r.Err())
	}
}

func TestBuilder_WithoutReset(t *testing.T) {
	for _, codec := range []Codec{CodecNone, CodecSnappy} {
		var w Builder
		for range 2 { // as the zero value, and after a batch
			w.Add(1, nil, make([]byte, 2*HeaderSize))
			if b, err := w.Finish(); len(b) != 0 || !errors.Is(err, ErrInvalidRecord) {
				t.Errorf("%v: %d bytes, %v", codec, len(b), err)
			}
			w.Reset(nil, BuilderOptions{Codec: codec})
			w.Add(1, nil, nil)
			if _, err := w.Finish(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestBuilder_FinishOfCopy(t *testing.T) {
	var w Builder
	w.Reset(nil, BuilderOptions{Codec: CodecSnappy})
	w.Add(1, nil, nil)
	copied := w
	if _, err := w.Finish(); err != nil {
		t.Fatal(err)
	}
	if _, err := copied.Finish(); !errors.Is(err, ErrInvalidRecord) {
		t.Errorf("got %v", err)
	}
}

func TestDraft_UnknownTimestampType(t *testing.T) {
	d := Draft{BuilderOptions: Plain, Records: []DraftRecord{{Timestamp: 1}}}
	d.Timestamps = LogAppendTime + 1
	if _, err := d.Build(nil); !errors.Is(err, ErrInvalidTimestamp) || new(Rules).Measure(&d, &Header{}) {
		t.Errorf("got %v", err)
	}
}
