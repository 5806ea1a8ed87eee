package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// flightModel is what a log with overlapping writes may contain.
type flightModel struct {
	rng     *rand.Rand
	term    uint64
	list    []*pb.Entry   // including the entries in flight
	durable int           // the number of entries that were reported as durable
	dropped [][]*pb.Entry // the lists at failed writes, until another write has succeeded
	flights []*modelFlight
}

type modelFlight struct {
	*Flight
	upTo    int
	flushed bool
}

// adopt compares a loaded log with the model. All that was loaded counts as durable from then on.
func (m *flightModel) adopt(t *testing.T, l *Log) error {
	n := int(l.Tail() - origin.Index)
	for _, list := range append(m.dropped, m.list) {
		if n >= m.durable && n <= len(list) && equals(t, l, list[:n], 5000) {
			m.list, m.durable, m.flights = slices.Clip(list[:n]), n, nil
			m.dropped = append(m.dropped, list)
			m.term++
			return nil
		}
	}
	return fmt.Errorf("the log has %d entries, want a prefix of what was written with at least %d", n, m.durable)
}

// step starts, flushes or finishes a write. Flushes run in any order.
func (m *flightModel) step(l *Log) error {
	switch n := len(m.flights); {
	case n > 0 && m.flights[0].flushed && m.rng.IntN(2) == 0:
		return m.finish(l)
	case n > 0 && m.rng.IntN(6) < n:
		m.flights[m.rng.IntN(n)].flush()
		return nil
	case n == 0 && m.rng.IntN(8) == 0:
		return l.Mark(Progress{origin.Index, origin.Index})
	}
	var entries []*pb.Entry
	for i := range 1 + m.rng.Uint64N(4)/3 {
		entries = append(entries, entry(l.Tail()+1+i, m.term, 2+m.rng.IntN([]int{300, 300, 9000}[m.rng.IntN(3)])))
	}
	if w := l.Start(entries, nil, l.Progress()); w != nil {
		m.list = append(m.list, entries...)
		m.flights = append(m.flights, &modelFlight{Flight: w, upTo: len(m.list)})
		return nil
	}
	for len(m.flights) > 0 {
		if err := m.finish(l); err != nil {
			return err
		}
	}
	m.list = append(m.list, entries...)
	if err := l.Append(entries, nil, l.Progress()); err != nil {
		return err
	}
	m.durable, m.dropped = len(m.list), nil
	return nil
}

func (w *modelFlight) flush() {
	if !w.flushed {
		w.flushed = true
		w.Flush()
	}
}

func (m *flightModel) finish(l *Log) error {
	w := m.flights[0]
	w.flush()
	m.flights = m.flights[1:]
	if err := l.Finish(); err != nil {
		return err
	}
	m.durable, m.dropped = w.upTo, nil
	return nil
}

// resume continues after ErrNoRoom, as a node does.
func (m *flightModel) resume(l *Log) error {
	for _, w := range m.flights {
		w.flush()
		if err := l.Finish(); err != nil {
			return err
		}
	}
	m.dropped = append(m.dropped, m.list)
	m.list, m.flights = slices.Clip(m.list[:m.durable]), nil
	m.term++
	return nil
}

// plan returns a write that finds no space, or a failure from which the disk does not recover.
func (m *flightModel) plan() faultfs.Plan {
	fault := faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync}, N: m.rng.IntN(12), Forever: true,
		Rand: m.rng}
	switch m.rng.IntN(4) {
	case 0:
		fault.Effect = faultfs.Torn
	case 1:
		fault.Kinds, fault.Effect, fault.N = []faultfs.Kind{faultfs.Sync}, faultfs.Lose, m.rng.IntN(4)
	case 2:
		fault.Kinds = []faultfs.Kind{faultfs.Sync}
	default:
		fault.Kinds, fault.Forever, fault.Err = []faultfs.Kind{faultfs.Write}, false, syscall.ENOSPC
		fault.Match = func(op faultfs.Op) bool { return op.Pos >= blockBytes }
	}
	return faultfs.Plan{Faults: []faultfs.Fault{fault}}
}

// checkOverlappingWrites lets writes overlap until the process or the power is lost, again and again. The log must
// then load, and have a prefix of what was written that includes all that was reported as durable.
func checkOverlappingWrites(t *testing.T) error {
	for seed := range uint64(60) {
		m, mem := &flightModel{rng: rand.New(rand.NewPCG(seed, 2)), term: 3}, vfs.NewMem()
		mem.SetTuning(vfs.Tuning{PortionBytes: int64(seed % 2)}) // for direct writes
		prepareAndBegin(t, newLog(mem, dir, 4*fileBytes))
		for range 10 {
			fsys := faultfs.New(mem, faultfs.Plan{})
			l := newLog(fsys, dir, 4*fileBytes)
			err := l.Load(origin)
			if err == nil {
				err = m.adopt(t, l)
			}
			if err != nil {
				return fmt.Errorf("seed %d: %w", seed, err)
			}
			fsys.SetPlan(m.plan())
			for steps := m.rng.IntN([]int{3, 50}[m.rng.IntN(2)]); steps > 0 && err == nil; steps-- {
				if err = m.step(l); errors.Is(err, ErrNoRoom) {
					err = m.resume(l)
				}
			}
			for _, w := range m.flights {
				if m.rng.IntN(2) == 0 {
					w.flush()
				}
			}
			if mem = mem.KillClone(); m.rng.IntN(2) == 0 {
				crash := vfs.CrashOptions{Rand: m.rng, KeepUnsynced: m.rng.Float64(), Tear: m.rng.IntN(2) == 0}
				mem = mem.CrashClone(crash)
			}
		}
	}
	return nil
}

func TestFlight_Model(t *testing.T) { must(t, checkOverlappingWrites(t)) }

// startNext starts a write of one block with the next entry.
func startNext(t *testing.T, l *Log) *Flight {
	t.Helper()
	w := l.Start([]*pb.Entry{entry(l.Tail()+1, 3, 70)}, nil, l.Progress())
	if w == nil {
		t.Fatal("the write cannot overlap others")
	}
	return w
}

// checkProofs damages each write of a log in which writes have overlapped. Load must report exactly the damage that a
// later write proves.
func checkProofs(t *testing.T) error {
	mem := vfs.NewMem()
	l := begin(t, mem)
	add(t, l, 1, 70)
	startNext(t, l).Flush()
	startNext(t, l).Flush()
	must(t, l.Finish())
	startNext(t, l).Flush() // it proves the writes 1 and 2
	startNext(t, l).Flush()
	must(t, errors.Join(l.Finish(), l.Finish(), l.Finish()))
	for _, proven := range []int64{2, 5} {
		for write := int64(1); write <= 5; write++ {
			m := mem.KillClone()
			must(t, m.Remove(filepath.Join(dir, endName))) // after a power loss it can be old
			edit(t, m, "raft/0.raft", flip(write*blockBytes+60))
			loaded := newLog(m, dir, fileBytes)
			err := loaded.Load(origin)
			if errors.Is(err, ErrDamaged) != (write <= proven) || loaded.Tail() != origin.Index+uint64(write)-1 {
				return fmt.Errorf("with %d proven writes, damage in write %d leaves entry %d and %v",
					proven, write, loaded.Tail(), err)
			}
		}
		must(t, l.Mark(l.Progress()))
	}
	return nil
}

func TestLoad_OverlappingWritesProveOnlyFinishedOnes(t *testing.T) { must(t, checkProofs(t)) }

// A write whose sync has failed may be whole. A power loss must not join it to a write of a later term.
func TestStart_RefusedUntilFailedWriteIsReplaced(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	l := begin(t, fsys)
	add(t, l, 1, 70)
	fsys.SetPlan(faultfs.FailNth(0, syscall.ENOSPC, faultfs.Sync))
	if err := l.Append([]*pb.Entry{entry(102, 3, 70)}, nil, l.Progress()); !errors.Is(err, ErrNoRoom) {
		t.Fatalf("a sync without space returns %v", err)
	}
	if l.Start([]*pb.Entry{entry(102, 4, 70)}, nil, l.Progress()) != nil {
		t.Fatal("a write overlaps others before the failed one is replaced")
	}
	add(t, l, 1, 70)
	startNext(t, l)
}

// On a full disk that copies on write, the log must not need another file to go on.
func TestFinish_FailedLastWriteIsReplacedInPlace(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	l := begin(t, fsys)
	add(t, l, 1, 70)
	fsys.SetPlan(faultfs.FailNth(0, syscall.ENOSPC, faultfs.Write))
	startNext(t, l).Flush()
	if err := l.Finish(); !errors.Is(err, ErrNoRoom) {
		t.Fatalf("a write without space returns %v", err)
	}
	if l.Start([]*pb.Entry{entry(102, 4, 70)}, nil, l.Progress()) != nil {
		t.Fatal("a write overlaps others before the failed one is replaced")
	}
	if add(t, l, 1, 70); len(l.files) != 1 {
		t.Errorf("the log has %d files, want 1", len(l.files))
	}
}

func TestFlight_HasItsOwnDescriptorAndHoldsItsBuffer(t *testing.T) {
	l := begin(t, vfs.NewMem())
	add(t, l, 1, 70)
	e := entry(102, 3, 1000)
	share := NewShare(&bufpool.Buffer{B: e.Data})
	first := l.Start([]*pb.Entry{e}, map[*pb.Entry]*Share{e: share}, Progress{102, 101})
	share.Release()
	second := startNext(t, l)
	if first.file == second.file || l.ShareOf(e) != share || !Intact(e) {
		t.Fatal("two writes in flight share a descriptor, or the buffer of one was released")
	}
	second.Flush()
	first.Flush()
	if _, last := l.Bounds(); last.Index != 101 || l.Progress().Commit != 100 || l.Tail() != 103 {
		t.Fatalf("before Finish the log ends at %v with %v", last, l.Progress())
	}
	must(t, errors.Join(l.Finish(), l.Finish(), l.Close()))
	if n := share.users.Load(); n != 0 {
		t.Errorf("the buffer has %d users after Close", n)
	}
}
