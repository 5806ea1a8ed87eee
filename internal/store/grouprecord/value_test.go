package grouprecord

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// kafkaValues are values that the classes of Kafka 4.4.0 wrote. The tests of the dump command and of
// package membership check the decoded fields.
var kafkaValues = []struct {
	name string
	typ  Type
	hex  string
}{
	{"consumer group", 3, "0000 00000001 01 00 08 54f29e6401cd7b50"},
	{"consumer member", 5, "0000 00 00 0e636f6e766572736174696f6e73 0b2f3132372e302e302e31 02 0274 01 " +
		"00001388 00 01 00 01 00"},
	{"consumer assignment", 8, "0000 00000002 00000000 00 02 f6f955bdd6ac419eb16a69867f72cba5 " +
		"03 00000000 00000001 01 00 09 03 00000002 00000002 01 00"},
	{"regular expression", 16, "0000 02 0274 000000000000002d 000001a29b02cc38 00"},
	{"share member", 10, "000002720263032f6802027400"},
	{"share group", 11, "000000000002000000000000000700"},
	{"share target epoch", 12, "0000000000020100080000018bcfe56800"},
	{"share target", 13, "000002000102030405060708090a0b0c0d0e0f0300000000000000010000"},
	{"share assignment", 14, "000000000002000000010002000102030405060708090a0b0c0d0e0f02000000000000"},
	{"share state", 15, "000002000102030405060708090a0b0c0d0e0f02740200000001000200010203040506" +
		"0708090a0b0c0d0e0f027502000000000002000102030405060708090a0b0c0d0e0f02" +
		"760000"},
	{"Streams group", 17, "000000000003000000000000000901000400000001"},
	{"Streams member", 19, "000000000263032f68000005dc000000010270010268c3500002026b02760000"},
	{"Streams member without an endpoint", 19, "000000000263032f68ffffffff000000000270ff0100"},
	{"Streams target epoch", 20, "00000000000300"},
	{"Streams target", 21, "000002023003000000000000000100010100"},
	{"Streams topology", 23, "0000000000010202300202740204722e2a020278000000020001020261026200000202" +
		"7301020200000101000000"},
}

func TestAppendValue_KafkaBytes(t *testing.T) {
	for _, c := range kafkaValues {
		want := unhex(c.hex)
		input := bytes.Clone(want)
		v, err := ReadValue(c.typ, input)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		clear(input)
		if got := AppendValue(nil, v); !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, want %x", c.name, got, want)
		}
		for n := range want {
			if _, err := ReadValue(c.typ, want[:n]); !errors.Is(err, wire.ErrShort) {
				t.Errorf("%s, cut to %d bytes: got %v, want ErrShort", c.name, n, err)
			}
		}
	}
}

func TestReadValue_Refused(t *testing.T) {
	for _, c := range []struct {
		typ  Type
		hex  string
		want error
	}{
		{24, "0000 00", ErrUnknownType},
		{-1, "0000 00", ErrUnknownType},
		{TypeConsumerGroup, "0001 00000001 00", ErrUnknownVersion},
		{TypeConsumerGroup, "0000 00000001 00 00", wire.ErrLeft},
		{TypeConsumerGroup, "0000 00000001 01 00 ffffffff07", wire.ErrShort},
		{TypeConsumerTarget, "0000 ffffffff07 00", wire.ErrShort},
		{TypeConsumerMember, "0000 00 00 00", wire.ErrNull},
	} {
		if _, err := ReadValue(c.typ, unhex(c.hex)); !errors.Is(err, c.want) {
			t.Errorf("type %d, %s: got %v, want %v", c.typ, c.hex, err, c.want)
		}
	}
}

// The value announces a million subtopologies, which would take 160 MB, and the first one is invalid.
func TestReadValue_LengthDoesNotSizeMemory(t *testing.T) {
	const n = 1 << 20
	value := append(appendLength(unhex("0000 00000001"), n), make([]byte, n)...)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := ReadValue(23, value)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err == nil || allocated > n {
		t.Errorf("allocated %d bytes, error %v", allocated, err)
	}
}

func FuzzReadValue(f *testing.F) {
	for _, c := range kafkaValues {
		f.Add(int16(c.typ), unhex(c.hex))
	}
	f.Fuzz(func(t *testing.T, typ int16, b []byte) {
		v, err := ReadValue(Type(typ), b)
		if err != nil {
			return
		}
		written := AppendValue(nil, v)
		again, err := ReadValue(Type(typ), written)
		if err != nil || !bytes.Equal(AppendValue(nil, again), written) {
			t.Fatalf("%+v written again is %+v, %v", v, again, err)
		}
	})
}
