package buffer

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func TestSlots_AllInUse(t *testing.T) {
	fsys := vfs.NewMem()
	s := openSlots(t, fsys, smallSlots)
	buffer := New(openFile(t, fsys, "segment"), identity(1))
	pos := int64(0)
	for offset := int64(0); ; offset++ {
		b := newBatch(offset, 1000, 1)
		if buffer.Room() < len(b) && !buffer.Grow(s, pos, offset, len(b)) {
			break
		}
		putAt(buffer, b, pos)
		pos += int64(len(b))
	}
	if got := s.Stats(); got != (SlotsStats{Slots: 4, Taken: 4, Refused: 1}) {
		t.Errorf("%+v", got)
	}
	if least := int64(4 * (12<<10 - 1000 - 12*descriptorSize)); pos < least || buffer.Room() != 0 {
		t.Errorf("%d bytes fit, want %d; room for %d", pos, least, buffer.Room())
	}
	freed := s.Freed().Next()
	_, err := buffer.WriteBack(math.MaxInt64)
	must(t, err)
	<-freed
	if !buffer.Drop() || s.Stats().Taken != 0 {
		t.Error("slots are taken after all is written")
	}
	if s.Take(identity(1), 0, 0, s.ChunkMax()+1, 0) != nil {
		t.Error("a slot for a batch above ChunkMax")
	}
	if c := s.Take(identity(1), 0, 0, s.ChunkMax(), 0); c.room() < 4*s.ChunkMax() {
		t.Errorf("room for %d in a slot, ChunkMax %d", c.room(), s.ChunkMax())
	}
}

func TestSlotsOptions(t *testing.T) {
	for _, o := range []SlotsOptions{
		{Bytes: 1000}, {SlotBytes: 1000}, {SlotBytes: 16<<10 + 1}, {SlotBytes: -1}, {Bytes: -1},
		{SlotBytes: 1 << 40}, {Bytes: 16 << 10, SlotBytes: 16 << 10}, {Bytes: math.MaxInt64, SlotBytes: 16 << 10},
	} {
		if _, err := OpenSlots(vfs.NewMem(), ".", o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
	s := openSlots(t, vfs.NewMem(), SlotsOptions{})
	if got := s.Stats().Slots; got != 63 {
		t.Errorf("%d slots by default", got)
	}
}

// TestOpenSlots_Recovered opens a file that was recovered: its slots are free, on the device
// too, and sequences continue to rise.
func TestOpenSlots_Recovered(t *testing.T) {
	for name, o := range map[string]SlotsOptions{
		"same":         smallSlots,
		"other boot":   {Bytes: smallSlots.Bytes, SlotBytes: smallSlots.SlotBytes, Boot: [16]byte{9}},
		"fewer slots":  {Bytes: smallSlots.Bytes - 16<<10, SlotBytes: smallSlots.SlotBytes},
		"larger slots": {Bytes: smallSlots.Bytes, SlotBytes: 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := vfs.NewMem()
			buffer := New(openFile(t, fsys, "segment"), identity(1))
			fill(t, buffer, openSlots(t, fsys, smallSlots), 20<<10, 1000)
			fsys = fsys.KillClone()
			held, err := ReadSlots(fsys, ".", smallSlots.Boot)
			if err != nil || len(held) != 2 {
				t.Fatalf("%d slots, %v", len(held), err)
			}
			s := openSlots(t, fsys, o)
			for _, after := range []*vfs.Mem{fsys.KillClone(), fsys.CrashClone(vfs.CrashOptions{})} {
				for _, boot := range [][16]byte{o.Boot, {77}} {
					if got, err := ReadSlots(after, ".", boot); err != nil || len(got) > 0 {
						t.Errorf("%d slots after the take-over, %v", len(got), err)
					}
				}
			}
			if c := s.Take(identity(1), 0, 0, 100, 0); name == "same" && c.slot.header.sequence <= held[1].Sequence {
				t.Errorf("sequence %d after %d", c.slot.header.sequence, held[1].Sequence)
			}
		})
	}
}

func TestOpenSlots_Damaged(t *testing.T) {
	fsys := vfs.NewMem()
	must(t, openSlots(t, fsys, smallSlots).Close(false))
	f := openFile(t, fsys, FileName)
	if _, err := f.WriteAt([]byte{0xff}, posBoot); err != nil {
		t.Fatal(err)
	}
	before := readFile(t, fsys)
	if _, err := OpenSlots(fsys, ".", smallSlots); !isTyped(err) {
		t.Errorf("a damaged file is opened: %v", err)
	}
	if !bytes.Equal(before, readFile(t, fsys)) {
		t.Error("a damaged file was changed")
	}
}

func TestSlotsClose(t *testing.T) {
	fsys := vfs.NewMem()
	s := openSlots(t, fsys, smallSlots)
	buffer := New(openFile(t, fsys, "segment"), identity(1))
	all := fill(t, buffer, s, 3000, 1000)
	must(t, buffer.Close()) // not written: only the slot has them
	if err := s.Close(true); !errors.Is(err, ErrTaken) {
		t.Errorf("removed with bytes in it: %v", err)
	}
	held, err := ReadSlots(fsys, ".", smallSlots.Boot)
	if err != nil || len(held) != 1 || !bytes.Equal(held[0].Bytes, all) {
		t.Fatalf("%d slots, %v", len(held), err)
	}
	must(t, openSlots(t, fsys, smallSlots).Close(true))
	if _, err := fsys.CrashClone(vfs.CrashOptions{}).Stat(FileName); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file after it was removed: %v", err)
	}
}

// TestSlotsClose_WhileReading: the memory stays until the last reader is done.
func TestSlotsClose_WhileReading(t *testing.T) {
	fsys := vfs.NewMem()
	s := openSlots(t, fsys, smallSlots)
	buffer := New(openFile(t, fsys, "segment"), identity(1))
	all := fill(t, buffer, s, 3000, 1000)
	c := buffer.current
	if !c.pin() {
		t.Fatal("no pin")
	}
	_, err := buffer.WriteBack(math.MaxInt64)
	must(t, err)
	must(t, buffer.Close())
	must(t, s.Close(false))
	if !bytes.Equal(c.mem[:len(all)], all) {
		t.Error("the memory of a pinned chunk changed")
	}
	c.unpin()
	if c.pin() || s.refs.Load() != 0 {
		t.Error("the chunk or the mapping is still there")
	}
	if s.Take(identity(1), 0, 0, 100, 0) != nil {
		t.Error("a slot after Close")
	}
}

// TestOpenSlots_FailedOperation lets the n-th operation fail, and then loses power: the file
// is complete and can be opened.
func TestOpenSlots_FailedOperation(t *testing.T) {
	for _, old := range []bool{false, true} {
		for n := 0; ; n++ {
			mem := vfs.NewMem()
			if old {
				must(t, openSlots(t, mem, smallSlots).Close(false))
			}
			// An error of closing a file that was only read loses nothing.
			fsys := faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{N: n,
				Match: func(op faultfs.Op) bool { return op.Kind != faultfs.Close }}}})
			_, err := OpenSlots(fsys, ".", smallSlots)
			if !fsys.Fired() {
				must(t, err)
				break
			}
			if err == nil {
				t.Errorf("operation %d failed without an error", n)
			}
			r := rand.New(rand.NewPCG(uint64(n), 1))
			for range 10 {
				crashed := mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.5, Tear: true})
				if got, err := ReadSlots(crashed, ".", [16]byte{3}); len(got) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
					t.Fatalf("operation %d failed, then power: %d slots, %v", n, len(got), err)
				}
				must(t, openSlots(t, crashed, smallSlots).Close(false))
			}
		}
	}
}

// TestSlotsSync_Failed checks that a failed sync is not tried again.
func TestSlotsSync_Failed(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	s := openSlots(t, fsys, smallSlots)
	buffer := New(openFile(t, fsys, "segment"), identity(1))
	fill(t, buffer, s, 20<<10, 1000)
	buffer.Forget()
	must(t, s.Sync())
	if n := fsys.Count(faultfs.Sync); s.Sync() != nil || fsys.Count(faultfs.Sync) != n {
		t.Error("a sync with nothing to make durable")
	}
	fill(t, buffer, s, 20<<10, 1000)
	buffer.Forget()
	fsys.SetPlan(faultfs.FailNth(1, nil, faultfs.Sync))
	first := s.Sync()
	if second := s.Sync(); !errors.Is(first, syscall.EIO) || !errors.Is(second, syscall.EIO) || fsys.Count(faultfs.Sync) != 2 {
		t.Errorf("%v, then %v, with %d syncs", first, second, fsys.Count(faultfs.Sync))
	}
}

// TestSlots_MachineFile maps a file of the machine.
func TestSlots_MachineFile(t *testing.T) {
	fsys, dir := vfs.Machine(), t.TempDir()
	place, err := fsys.Place(dir)
	must(t, err)
	o := SlotsOptions{Bytes: smallSlots.Bytes, SlotBytes: smallSlots.SlotBytes, Boot: place.Boot}
	for range 2 {
		s, err := OpenSlots(fsys, dir, o)
		must(t, err)
		buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
		all := fill(t, buffer, s, 20<<10, 1000)
		got, err := ReadSlots(fsys, dir, place.Boot)
		if err != nil || len(got) != 2 || !bytes.Equal(append(got[0].Bytes, got[1].Bytes...), all) {
			t.Fatalf("%d slots, %v", len(got), err)
		}
		buffer.Cut(13000)
		must(t, s.Sync())
		got, err = ReadSlots(fsys, dir, [16]byte{})
		if err != nil || len(got) != 2 || got[0].Batches+got[1].Batches != 13 {
			t.Fatalf("%d slots, %v", len(got), err)
		}
		must(t, buffer.Close())
		must(t, s.Close(false))
	}
}

// TestSlots_ReclaimedAgain uses a slot that was reclaimed: it must become free as any other.
func TestSlots_ReclaimedAgain(t *testing.T) {
	s := openSlots(t, vfs.NewMem(), smallSlots)
	closed := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	fill(t, closed, s, 3000, 1000)
	must(t, closed.Close())
	if got := s.Stats().Taken; got != 1 {
		t.Fatalf("%d slots of the closed buffer", got)
	}
	s.Reclaim(identity(1).Topic, identity(1).Partition)
	next := New(openFile(t, vfs.NewMem(), "segment"), identity(2))
	fill(t, next, s, 3000, 1000)
	if _, err := next.WriteBack(3000); err != nil || !next.Drop() {
		t.Fatalf("write back: %v", err)
	}
	if got := s.Stats().Taken; got != 0 {
		t.Errorf("%d slots are in use after all was written", got)
	}
}

// TestOpenSlots_Partitions checks the size of the slots, and that a batch of the largest size survives a kill in each
// of them.
func TestOpenSlots_Partitions(t *testing.T) {
	sample.Slow(t)
	const quarter, overhead = 261_116, 4096 + 16
	for _, c := range []struct {
		o               SlotsOptions
		slots, batchMax int
	}{
		{SlotsOptions{Partitions: 42}, 63, quarter},
		{SlotsOptions{Partitions: 43}, 127, quarter},
		{SlotsOptions{Partitions: 86}, 255, 256<<10 - overhead},
		{SlotsOptions{Partitions: 100_000}, 255, 256<<10 - overhead},
		{SlotsOptions{Partitions: 15, Bytes: 8 << 20, SlotBytes: 604 << 10}, 27, 153_596},
		{SlotsOptions{Partitions: 100, Bytes: 1 << 20, SlotBytes: 64 << 10}, 15, 15_356},
	} {
		fsys := vfs.NewMem()
		s := openSlots(t, fsys, c.o)
		if s.Stats().Slots != c.slots || s.ChunkMax() != c.batchMax {
			t.Fatalf("%+v: %d slots for batches of %d bytes, want %d and %d", c.o, s.Stats().Slots, s.ChunkMax(), c.slots, c.batchMax)
		}
		b := newBatch(0, c.batchMax, 1)
		for i := range c.slots {
			buffer := New(quiet{}, identity(int32(i)))
			if !buffer.Reserve(s, 0, 0, len(b)) {
				t.Fatalf("%+v: no slot for partition %d", c.o, i)
			}
			_, err := putAt(buffer, b, 0)
			must(t, err)
		}
		found, err := ReadSlots(fsys.KillClone(), ".", c.o.Boot)
		must(t, err)
		differs := func(s Slot) bool { return !bytes.Equal(s.Bytes, b) }
		if len(found) != c.slots || slices.ContainsFunc(found, differs) {
			t.Errorf("%+v: %d slots after a kill, or other bytes", c.o, len(found))
		}
	}
}

func TestSlots_PieceBytes(t *testing.T) {
	for slotBytes, scarce := range map[int64]int64{1 << 20: 256 << 10, 512 << 10: 256 << 10, 384 << 10: 128 << 10, 128 << 10: 64 << 10, 16 << 10: 64 << 10} {
		s := openSlots(t, vfs.NewMem(), SlotsOptions{Bytes: blockBytes + 4*slotBytes, SlotBytes: slotBytes})
		for taken, want := range []int64{256 << 10, 256 << 10, 256 << 10, scarce, scarce} {
			if got := s.PieceBytes(); got != want {
				t.Errorf("pieces of %d bytes with %d of 4 slots of %d bytes taken, want %d", got, taken, slotBytes, want)
			}
			s.Take(identity(1), 0, 0, 100, 0)
		}
	}
}
