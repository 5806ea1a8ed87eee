package txn

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

const (
	at0 = 1_700_000_000_000
	// Records of Kafka for transactional id my-txn, producer 4000, a timeout of one
	// minute, and partitions 0 and 1 of topic t.
	keyHex          = "000000066d792d74786e"
	emptyV0Hex      = "00000000000000000fa000000000ea6000ffffffff0000018bcfe56800ffffffffffffffff"
	ongoingV0Hex    = "00000000000000000fa000000000ea6001000000010001740000000200000000000000010000018bcfe568000000018bcfe56800"
	emptyHex        = "00010000000000000fa000000000ea6000000000018bcfe56800ffffffffffffffff0100080000000000000fa0"
	ongoingHex      = "00010000000000000fa000000000ea6001020274030000000000000001000000018bcfe568000000018bcfe568000200080000000000000fa002020002"
	prepareHex      = "00010000000000000fa000010000ea6002020274030000000000000001000000018bcfe568640000018bcfe568000200080000000000000fa002020002"
	completeHex     = "00010000000000000fa000010000ea6004010000018bcfe568c80000018bcfe568000200080000000000000fa002020002"
	unknownTagHex   = "00010000000000000fa000000000ea6000000000018bcfe56800ffffffffffffffff0200080000000000000fa0630201ff"
	newerVersionHex = "0002000000"
)

var both = []topic.Partition{{Topic: "t", Index: 0}, {Topic: "t", Index: 1}}

func kept(state State, epoch, last int16, version int16, partitions []topic.Partition, start, updated int64) Transaction {
	return Transaction{
		Producer: batch.Producer{ID: 4000, Epoch: epoch}, PrevID: 4000, NextID: -1, LastEpoch: last, NextEpoch: -1,
		TimeoutMs: 60_000, State: state, Partitions: partitions, StartMs: start, UpdatedMs: updated, ClientVersion: version,
	}
}

// TestRecords compares with records of Kafka's brokers.
func TestRecords(t *testing.T) {
	if got := AppendKey(nil, "my-txn"); !bytes.Equal(got, unhex(t, keyHex)) {
		t.Errorf("key %x, want %s", got, keyHex)
	}
	if id, err := ReadKey(unhex(t, keyHex)); err != nil || id != "my-txn" {
		t.Errorf("key read as %q, %v", id, err)
	}
	for _, c := range []struct {
		name, hex string
		want      Transaction
		v0        bool
	}{
		{"empty", emptyHex, kept(Empty, 0, -1, 0, nil, -1, at0), false},
		{"ongoing", ongoingHex, kept(Ongoing, 0, -1, 2, both, at0, at0), false},
		{"prepare commit", prepareHex, kept(PrepareCommit, 1, 0, 2, both, at0, at0+100), false},
		{"complete commit", completeHex, kept(CompleteCommit, 1, 0, 2, nil, at0, at0+200), false},
		{"empty v0", emptyV0Hex, kept(Empty, 0, -1, 0, nil, -1, at0), true},
		{"ongoing v0", ongoingV0Hex, kept(Ongoing, 0, -1, 0, both, at0, at0), true},
		{"unknown tag", unknownTagHex, kept(Empty, 0, -1, 0, nil, -1, at0), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := ReadValue(unhex(t, c.hex))
			if c.v0 {
				c.want.V0, c.want.PrevID = true, -1 // version 0 does not have these fields
			}
			if c.name == "unknown tag" {
				c.want.more = moreTags{1, "\x63\x02\x01\xff"}
			}
			if err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("read as %+v, %v, want %+v", got, err, c.want)
			}
			if b := AppendValue(nil, &c.want); !bytes.Equal(b, unhex(t, c.hex)) {
				t.Errorf("written as %x, want %s", b, c.hex)
			}
		})
	}
}

// TestRecordsLastEpoch: the last epoch of the client survives, although Kafka has no
// field for it.
func TestRecordsLastEpoch(t *testing.T) {
	for _, want := range []Transaction{
		kept(Empty, 3, 2, 0, nil, -1, at0),
		kept(CompleteAbort, 0, 32766, 2, nil, at0, at0),
		kept(PrepareAbort, 5, -1, 0, both, at0, at0),
		kept(CompleteCommit, 5, -1, 2, nil, at0, at0),
	} {
		if got, err := ReadValue(AppendValue(nil, &want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	}
}

func TestRecordsDamaged(t *testing.T) {
	if _, err := ReadValue(unhex(t, newerVersionHex)); !errors.Is(err, errVersion) {
		t.Errorf("version 2: %v, want that it is not known", err)
	}
	if _, err := ReadKey([]byte{0, 9, 0, 0}); !errors.Is(err, errVersion) {
		t.Errorf("key version 9: %v, want that it is not known", err)
	}
	for _, h := range []string{emptyHex, ongoingHex, ongoingV0Hex} {
		b := unhex(t, h)
		for n := range len(b) {
			if _, err := ReadValue(b[:n]); err == nil {
				t.Errorf("%s cut to %d bytes is read", h, n)
			}
		}
		if _, err := ReadValue(append(b, 0)); err == nil {
			t.Errorf("%s with a byte behind it is read", h)
		}
	}
}

func FuzzReadValue(f *testing.F) {
	for _, h := range []string{emptyHex, ongoingHex, prepareHex, completeHex, emptyV0Hex, ongoingV0Hex, unknownTagHex, newerVersionHex, preparedHex} {
		f.Add(unhex(f, h))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := ReadValue(b)
		if err != nil {
			return
		}
		if got.State == Empty {
			got.Partitions = nil // written as null
		}
		again, err := ReadValue(AppendValue(nil, &got))
		if err != nil || !reflect.DeepEqual(again, got) {
			t.Errorf("%+v is written and read as %+v, %v", got, again, err)
		}
	})
}

func FuzzReadKey(f *testing.F) {
	f.Add(unhex(f, keyHex))
	f.Fuzz(func(t *testing.T, b []byte) {
		if id, err := ReadKey(b); err == nil && !bytes.Equal(AppendKey(nil, id), b) {
			t.Errorf("%x is the key of %q, which is written as %x", b, id, AppendKey(nil, id))
		}
	})
}

// TestPartitionOf has partitions that Kafka chooses out of 50.
func TestPartitionOf(t *testing.T) {
	for _, c := range []struct {
		id   string
		want int
	}{
		{"", 0}, {"a", 47}, {"my-txn", 45}, {"transactional-id", 31}, {"my-group", 12},
		{"grüße", 23}, {"日本語", 43}, {"𝄞clef", 28}, {"polygenelubricants", 0},
	} {
		if got := PartitionOf(c.id, 50); got != c.want {
			t.Errorf("%q has partition %d, want %d", c.id, got, c.want)
		}
	}
}

// TestValue_ManyTags: the count of the tagged fields is a varint, which takes two bytes from 128 on.
func TestValue_ManyTags(t *testing.T) {
	empty := unhex(t, emptyHex)
	at := len(empty) - 11 // of its count, which one field of ten bytes follows
	for _, count := range []uint64{127, 128, 300} {
		want := binary.AppendUvarint(bytes.Clone(empty[:at]), count)
		want = append(want, empty[at+1:]...)
		for i := range count - 1 {
			want = append(binary.AppendUvarint(want, 100+i), 1, byte(i))
		}
		x, err := ReadValue(want)
		if err != nil {
			t.Fatal(err)
		}
		if got := AppendValue(nil, &x); !bytes.Equal(got, want) {
			t.Errorf("%d fields: got %x, want %x", count, got, want)
		}
	}
}
