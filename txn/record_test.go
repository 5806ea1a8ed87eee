package txn

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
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

// recordVersions counts the records of the transaction log by version, starting at an
// offset of each partition.
func (b *bed) recordVersions(from map[topic.Partition]int64) map[int16]int {
	b.t.Helper()
	versions := map[int16]int{}
	var records batch.Records
	defer records.Close()
	for tp, l := range b.logs {
		if tp.Topic != topic.TransactionState {
			continue
		}
		f := l.Frontiers()
		for at := max(from[tp], f.LogStart); at < f.LogEnd; {
			got, err := l.Read(at, log.ReadOptions{Replica: true})
			if err != nil {
				b.t.Fatal(err)
			}
			for raw := range got.Batches() {
				for records.Reset(raw); records.Next(); {
					if v := records.Record().Value; v != nil && records.Record().Offset >= at {
						versions[int16(v[0])<<8|int16(v[1])]++
					}
				}
			}
			at = got.NextOffset()
			got.Close()
		}
	}
	return versions
}

// TestRecordVersion_AsFound: in a directory of a broker at transaction.version 0, new
// records have version 0, so that Kafka 3.x can read them. In others they have version 1.
func TestRecordVersion_AsFound(t *testing.T) {
	for scenario, want := range map[string]int16{"txn-tv0": 0, "txn-tv1": 1, "txn": 1} {
		t.Run(scenario, func(t *testing.T) {
			b := openDirectory(t, filepath.Join(fixtures, scenario, "data"), Options{StateRecords: 1})
			ends := map[topic.Partition]int64{}
			for tp, l := range b.logs {
				ends[tp] = l.Frontiers().LogEnd
			}
			p := b.init("new")
			for range 20 {
				b.mustSend("new", p, part("orders", 0), 0, 1)
				p = b.mustEnd("new", p, true)
			}
			b.c.Work(ctx) // rewrites the current records of the oldest part
			got := b.recordVersions(ends)
			if len(got) != 1 || got[want] < 20 {
				t.Errorf("records by version: %v, want version %d", got, want)
			}
		})
	}
}

// TestRecordVersion_NoneFound: an empty transaction log of Kafka gets records of version
// 0, which every Kafka can read, and a new one records of version 1.
func TestRecordVersion_NoneFound(t *testing.T) {
	for foreign, want := range map[bool]int16{true: 0, false: 1} {
		b := newBed(t, Options{host: hostOptions{Foreign: foreign}})
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.crash()
		b.mustEnd("x", p, true)
		if got := b.recordVersions(nil); len(got) != 1 || got[want] != 4 {
			t.Errorf("foreign %v: records by version: %v, want 4 of version %d", foreign, got, want)
		}
	}
}

// TestKeptTransaction: a client took over a transaction that waits for an external
// decision (KIP-939). Its markers have the identity of its records, and the client
// continues with its own. The expected values are those of Kafka's TransactionMetadata.
func TestKeptTransaction(t *testing.T) {
	for _, c := range []struct {
		name      string
		next      batch.Producer // identity of the client
		end       func(subject) (decision, error)
		fresh     bool
		last      int16
		done      batch.Producer
		clientEnd bool
	}{
		{"committed", batch.Producer{ID: 7, Epoch: 8}, func(s subject) (decision, error) {
			return decideEnd(s, batch.Producer{ID: 7, Epoch: 8}, true, true, at0+1)
		}, false, 8, batch.Producer{ID: 7, Epoch: 9}, true},
		{"committed after its producer id was used up", batch.Producer{ID: 70, Epoch: 0}, func(s subject) (decision, error) {
			return decideEnd(s, batch.Producer{ID: 70}, true, true, at0+1)
		}, false, 0, batch.Producer{ID: 70, Epoch: 1}, true},
		{"committed at the last epoch", batch.Producer{ID: 7, Epoch: epochsUsed}, func(s subject) (decision, error) {
			return decideEnd(s, batch.Producer{ID: 7, Epoch: epochsUsed}, true, true, at0+1)
		}, true, epochsUsed, batch.Producer{ID: 71, Epoch: 0}, true},
		{"aborted for another producer", batch.Producer{ID: 7, Epoch: 8}, func(s subject) (decision, error) {
			return decideFence(s, true, at0+1), nil
		}, false, 8, batch.Producer{ID: 7, Epoch: 9}, false},
		{"aborted for another producer at transaction.version 1", batch.Producer{ID: 7, Epoch: 8}, func(s subject) (decision, error) {
			return decideFence(s, false, at0+1), nil
		}, false, -1, batch.Producer{ID: 7, Epoch: 9}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			open := Transaction{
				Producer: batch.Producer{ID: 7, Epoch: 5}, PrevID: 7, NextID: c.next.ID, NextEpoch: c.next.Epoch, LastEpoch: 4,
				TimeoutMs: noTimeout, State: Ongoing, Partitions: both, StartMs: at0, UpdatedMs: at0, ClientVersion: 2,
			}
			if again, err := ReadValue(AppendValue(nil, &open)); err != nil || again.next() != c.next || again.Producer != open.Producer {
				t.Fatalf("written again it is %+v, %v", again, err)
			}
			if _, err := decideEnd(subject{&open, pendingNone}, open.Producer, true, true, at0); err == nil {
				t.Error("the client before ends it")
			}
			d, err := c.end(subject{&open, pendingNone})
			if err != nil || d.fresh != c.fresh {
				t.Fatalf("%+v, %v", d, err)
			}
			if d.fresh {
				d.target.NextID = 71
			}
			if want := (batch.Producer{ID: 7, Epoch: 6}); d.target.Producer != want {
				t.Errorf("its markers have %v, want %v", d.target.Producer, want)
			}
			if broken := breaks(&open, &d.target); broken != "" {
				t.Error(broken)
			}
			prepared, err := ReadValue(AppendValue(nil, &d.target)) // as after a restart
			if err != nil {
				t.Fatal(err)
			}
			done := decideComplete(&prepared, at0+2)
			if done.Producer != c.done || done.PrevID != c.next.ID || done.LastEpoch != c.last || done.NextID != -1 || done.NextEpoch != -1 {
				t.Errorf("complete it is %+v, want producer %v after %v", done, c.done, c.next)
			}
			if c.clientEnd {
				if d, err := decideEnd(subject{&done, pendingNone}, c.next, true, true, at0+3); err != nil || d.log || d.target.Producer != c.done {
					t.Errorf("asked once more it answers %+v, %v", d, err)
				}
			}
		})
	}
}
