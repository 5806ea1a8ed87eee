package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestRepair_TakesOnlyTheDataOfTheEntry(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	must(t, b.log.Mark(b.log.Progress()))
	edit(t, b.mem, segmentName, flip(100))
	must(t, b.load(b.mem.KillClone()))
	must(t, b.segment.Truncate(0))
	e := b.entries[1]
	id := ID{e.GetIndex(), e.GetTerm()}
	_, err := b.log.Entries(id.Index, id.Index+1, 1<<20)
	if damage, ok := errors.AsType[*EntryError](err); !ok || damage.ID != id || !strings.HasSuffix(err.Error(), segmentName) {
		t.Fatalf("got %v, want damage in the segment of entry %v", err, id)
	}

	changed := slices.Clone(e.Data)
	changed[2000]++
	for name, data := range map[string][]byte{"no": nil, "changed": changed, "another entry's": b.entries[2].Data} {
		if b.log.Repair(id, data) == nil {
			t.Errorf("the log has taken %s data", name)
		}
	}
	for _, other := range []ID{{id.Index, id.Term + 1}, {id.Index + 5, id.Term}, origin.ID} {
		if err := b.log.Repair(other, e.Data); !errors.Is(err, ErrTrimmed) {
			t.Errorf("got %v for entry %v, want ErrTrimmed", err, other)
		}
	}
	must(t, b.log.Repair(id, e.Data))
	b.wantEntries()
	b.wantEntriesAfterPowerLoss()
}

// batchesOf returns four batches of equal size, whose values have a letter.
func batchesOf(t *testing.T, letter byte) []byte { return batchesWith(t, letter, 900, 900, 900, 900) }

// batchesWith returns a batch for each size of a value.
func batchesWith(t *testing.T, letter byte, sizes ...int) (all []byte) {
	for i, size := range sizes {
		var b batch.Builder
		b.Reset(all, batch.Plain)
		b.Add(int64(i), nil, bytes.Repeat([]byte{letter}, size))
		var err error
		all, err = b.Finish()
		must(t, err)
	}
	return all
}

// bedWithBatches returns a log with one entry, which refers to some batches. A mark proves its write.
func bedWithBatches(t *testing.T, batches []byte) *bulkBed {
	b := newBulkBed(t)
	e := entry(b.log.Tail()+1, 3, 0)
	e.Data = AppendSum(slices.Concat([]byte("head"), batches))
	b.entries = []*pb.Entry{e}
	p := quorum.Portion{Path: segmentName, Size: int64(len(batches)), Frames: []quorum.Frame{{At: len("head"), Batches: batches}}}
	plan := b.log.PlanBulk(b.entries, []quorum.Portion{p})
	must(t, b.log.MakeRoom(plan))
	w := b.log.StartBulk(plan, nil, b.log.Progress())
	b.put(p)
	must(t, b.segment.Datasync())
	plan.Stored(0)
	w.Flush()
	w.Complete()
	must(t, errors.Join(b.log.Finish(), b.log.Mark(b.log.Progress())))
	return b
}

// Each of two nodes has damage in another batch of one entry. Their recoveries cut the segments, which then get other
// batches. After a second crash, each must still get the whole entry from what the other one has left.
func TestRepair_JoinsTheIntactBatches(t *testing.T) {
	batches := batchesOf(t, 'a')
	size := len(batches) / 4
	fields := map[string]int{"offset": 7, "length": 11, "epoch": 15, "magic": 16, "checksum": 18, "value": 500}
	for firstField, firstPos := range fields {
		for secondField, secondPos := range fields {
			t.Run(fmt.Sprint(firstField, " and ", secondField), func(t *testing.T) {
				id := ID{origin.Index + 1, 3}
				var beds []*bulkBed
				var remains [][]byte
				for _, pos := range []int{size + firstPos, 2*size + secondPos} {
					b := bedWithBatches(t, batches)
					edit(t, b.mem, segmentName, flip(int64(pos)))
					must(t, b.load(b.mem.KillClone()))
					must(t, errors.Join(b.segment.Truncate(0), b.segment.Datasync()))
					must(t, b.load(b.mem.CrashClone(vfs.CrashOptions{})))
					_, err := b.segment.WriteAt(batchesOf(t, 'b'), 0)
					must(t, err)
					left, err := b.log.Remains(id)
					must(t, err)
					beds, remains = append(beds, b), append(remains, left)
				}
				for i, b := range beds {
					if b.log.Repair(id, remains[i]) == nil {
						t.Fatal("a node has completed the entry by itself")
					}
					must(t, b.log.Repair(id, remains[1-i]))
					b.wantEntriesAfterPowerLoss()
				}
			})
		}
	}
}

// The second batch is damaged on all nodes. The segment of this node or of the other one has since got a longer batch in
// that position, which reaches into the third one. Only a later node has the second batch, and lacks the third.
func TestRepair_KeepsIntactBatchesFromLongerOnes(t *testing.T) {
	batches, id := batchesOf(t, 'a'), ID{origin.Index + 1, 3}
	size := len(batches) / 4
	longer := batchesWith(t, 'b', 1500)
	for _, isOwn := range []bool{true, false} {
		t.Run(fmt.Sprint("own segment=", isOwn), func(t *testing.T) {
			b := bedWithBatches(t, batches)
			edit(t, b.mem, segmentName, flip(int64(size+500)))
			must(t, b.load(b.mem.KillClone()))
			must(t, b.segment.Truncate(0))
			useless := make([]byte, len(b.entries[0].Data))
			if isOwn {
				_, err := b.segment.WriteAt(longer, int64(size))
				must(t, err)
			} else {
				copy(useless[len("head")+size:], longer)
			}
			if b.log.Repair(id, useless) == nil {
				t.Fatal("the entry is whole without its second batch")
			}
			later := slices.Clone(b.entries[0].Data)
			later[2*size+500]++
			must(t, b.log.Repair(id, later))
			b.wantEntriesAfterPowerLoss()
		})
	}
}

// The segment is gone, and the filled entry has lost its last bytes, which show that its place was written. Each other
// node lacks another batch.
func TestRepair_KeepsAPlaceWithADamagedEnd(t *testing.T) {
	batches, id := batchesOf(t, 'a'), ID{origin.Index + 1, 3}
	size := len(batches) / 4
	b := bedWithBatches(t, batches)
	must(t, b.segment.Truncate(0))
	o := b.log.outlineOf(id)
	for _, back := range []int64{1, 100} {
		edit(t, b.mem, o.file.Name(), flip(o.slot.end()-back))
	}
	must(t, b.load(b.mem.KillClone()))
	onlyFirst, onlyLast := make([]byte, o.slot.size), make([]byte, o.slot.size)
	copy(onlyFirst[len("head"):], batches[:size])
	copy(onlyLast[len("head")+3*size:], batches[3*size:])
	for _, useless := range [][]byte{make([]byte, o.slot.size), onlyFirst} {
		if b.log.Repair(id, useless) == nil {
			t.Fatal("the entry is whole without its last batch")
		}
	}
	must(t, b.log.Repair(id, onlyLast))
	b.wantEntriesAfterPowerLoss()
}

// The first node has lost its segment, and each of the others one batch.
func TestRepair_CollectsFromSeveralNodes(t *testing.T) {
	batches, id := batchesOf(t, 'a'), ID{origin.Index + 1, 3}
	b := bedWithBatches(t, batches)
	must(t, b.mem.Remove(segmentName))
	for i, pos := range []int{100, len(batches) - 100} {
		must(t, b.load(b.mem.KillClone()))
		other := bedWithBatches(t, batches)
		edit(t, other.mem, segmentName, flip(int64(pos)))
		must(t, other.load(other.mem.KillClone()))
		left, err := other.log.Remains(id)
		must(t, err)
		if err := b.log.Repair(id, left); (err == nil) != (i == 1) {
			t.Fatalf("got %v after %d nodes", err, i+1)
		}
	}
	b.wantEntriesAfterPowerLoss()
}
