package txn

import (
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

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
