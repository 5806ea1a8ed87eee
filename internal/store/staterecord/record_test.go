package staterecord

import (
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The bytes follow the schemas of Kafka 4.4 field by field.
var golden = []struct {
	kind  Type
	bytes string
	value Value
}{
	{TypeSnapshot, `0000 00000003 00000002 00000001 000000000000000a 00000000000003e8 00000000000007d0
		02 000000000000000b 000000000000000c 02 0001 00   01 00 04 00000002`,
		Value{SnapshotEpoch: 3, StateEpoch: 2, LeaderEpoch: 1, Start: 10, CreateMs: 1000, WriteMs: 2000, Completed: 2, Ranges: []Range{{11, 12, Acknowledged, 1}}}},
	{TypeUpdate, `0000 00000003 00000001 ffffffffffffffff 01 00`, Value{SnapshotEpoch: 3, LeaderEpoch: 1, Start: -1, Completed: -1}},
}

func TestValue_Golden(t *testing.T) {
	for _, g := range golden {
		want := unhex(t, g.bytes)
		if got := AppendValue(nil, g.kind, &g.value); string(got) != string(want) {
			t.Errorf("%s is %x, want %x", g.kind, got, want)
		}
		var v Value
		if err := ReadValue(g.kind, want, &v); err != nil || !reflect.DeepEqual(v, g.value) {
			t.Errorf("%s is read as %+v, %v", g.kind, v, err)
		}
		for n := range len(want) {
			if ReadValue(g.kind, want[:n], &v) == nil {
				t.Errorf("the first %d bytes of %s are accepted", n, g.kind)
			}
		}
	}
}

func TestValue_Refused(t *testing.T) {
	var v Value
	if err := ReadValue(TypeUpdate, unhex(t, "0001"), &v); !errors.Is(err, ErrUnknownVersion) {
		t.Errorf("version 1: %v", err)
	}
	for _, r := range []Range{{-1, 0, 0, 0}, {2, 1, 0, 0}, {0, OffsetMax + 1, 0, 0}, {0, 0, 5, 0}, {0, 0, 0, -1}} {
		if ReadValue(TypeUpdate, AppendValue(nil, TypeUpdate, &Value{Ranges: []Range{r}}), &v) == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
}

func TestKey(t *testing.T) {
	k := Key{Group: "g", Topic: [16]byte{0: 0xfb, 15: 1}, Index: 7}
	b := AppendKey(nil, TypeUpdate, k)
	if want := unhex(t, "0001 0001 67 fb000000000000000000000000000001 00000007"); string(b) != string(want) {
		t.Errorf("the key is %x, want %x", b, want)
	}
	if kind, got, err := ReadKey(b); kind != TypeUpdate || got != k || err != nil {
		t.Errorf("it is read as %v, %v, %v", kind, got, err)
	}
	if got, want := k.String(), "g:-wAAAAAAAAAAAAAAAAAAAQ:7"; got != want {
		t.Errorf("its text is %s, want %s", got, want)
	}
	if _, _, err := ReadKey([]byte{0, 2}); !errors.Is(err, ErrUnknownType) {
		t.Errorf("type 2: %v", err)
	}
}

func TestNotes(t *testing.T) {
	read := func(headers ...batch.RecordHeader) (Notes, error) {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(0, nil, nil, headers...)
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		var records batch.Records
		records.Reset(b)
		records.Next()
		return ReadNotes(records.Record().Headers)
	}
	var w NoteWriter
	queue := Queue{Open: true, DeadLetterTopic: "d", Marks: []Mark{
		{First: 2, Last: 2, Running: true}, {First: 4, Last: 5, Alone: true, Crashes: 2, DelayMs: 300}}}
	stored := w.Headers(&Notes{Queue: queue})[0]
	if want := "\x01\x01d" + "\x02\x00\x01\x00" + "\x01\x01\x0a\xac\x02"; string(stored.Value) != want {
		t.Errorf("the header is %x, want %x", stored.Value, want)
	}
	if _, err := read(batch.RecordHeader{Key: stored.Key, Value: stored.Value[:len(stored.Value)-1]}); err == nil {
		t.Error("a part of a mark is accepted")
	}
	for _, want := range []Notes{{}, {HasCut: true}, {Queue: queue}, {Accept: []int64{4, 9}, AcceptEpoch: 2, Cut: 5, HasCut: true, Letters: Letters{[16]byte{1}, 3, 8}}} {
		if got, err := read(append(w.Headers(&want), batch.RecordHeader{Key: "other"})...); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v is read as %+v, %v", want, got, err)
		}
	}
	if _, err := read(batch.RecordHeader{Key: HeaderAccept, Value: make([]byte, 9)}); err == nil {
		t.Error("a part of an offset is accepted")
	}
}

func FuzzReadValue(f *testing.F) {
	for _, g := range golden {
		f.Add(g.kind == TypeUpdate, unhex(f, g.bytes))
	}
	f.Fuzz(func(t *testing.T, update bool, b []byte) {
		kind := TypeSnapshot
		if update {
			kind = TypeUpdate
		}
		var v, again Value
		if ReadValue(kind, b, &v) != nil {
			return
		}
		if err := ReadValue(kind, AppendValue(nil, kind, &v), &again); err != nil || !reflect.DeepEqual(v, again) {
			t.Errorf("%+v becomes %+v, %v", v, again, err)
		}
	})
}
