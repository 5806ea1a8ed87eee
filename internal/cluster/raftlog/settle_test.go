package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// shortage drives a log through all kinds of changes of its file, while its disk becomes full.
type shortage struct {
	t    *testing.T
	name string
	rng  *rand.Rand
	mem  *vfs.Mem
	fsys *faultfs.FS
	log  *Log

	term    uint64
	list    []*pb.Entry   // what the log has reported as durable
	refused [][]*pb.Entry // what it may have instead, after writes that have failed
}

// changesOfFile fill a file, replace entries, use trimmed files again, erase and restart.
var changesOfFile = []func(*shortage) error{
	(*shortage).grow, (*shortage).grow, (*shortage).grow, (*shortage).replace, (*shortage).mark, (*shortage).grow,
	(*shortage).grow, (*shortage).restart, (*shortage).grow, (*shortage).retire, (*shortage).mark, (*shortage).grow,
}

func (s *shortage) grow() error { return s.write(len(s.list)) }

func (s *shortage) replace() error {
	s.term++
	applied := int(s.log.Progress().Applied - origin.Index)
	return s.write(max(len(s.list)-1, applied))
}

// write appends an entry after the first n. The entries before the last two count as applied.
func (s *shortage) write(n int) error {
	kept := slices.Clip(s.list[:n])
	next := append(kept, entry(origin.Index+uint64(n)+1, s.term, 9000))
	applied := max(origin.Index+uint64(max(n-1, 0)), s.log.Progress().Applied)
	if err := s.log.Append(next[n:], nil, Progress{applied, applied}); err != nil {
		s.refused = append(s.refused, kept, next)
		s.term++
		return err
	}
	s.list = next
	s.refused = nil
	return nil
}

func (s *shortage) mark() error { return s.log.Mark(s.log.Progress()) }

func (s *shortage) retire() error { return s.log.Retire() }

// restart loads the log as after a kill. Only the steps that write can lack space.
func (s *shortage) restart() error {
	s.log = newLog(s.fsys, dir, fileBytes)
	return s.log.Load(origin)
}

// step does what a node does: it trims its log also without space, and settles it before it goes on.
func (s *shortage) step(do func(*shortage) error) {
	s.allow(do(s))
	s.allow(s.log.Trim(s.log.Tail(), fileBytes))
	s.allow(s.log.Tidy())
	s.allow(s.log.Supply())
	s.checkImages()
	err := s.log.Settle()
	s.allow(err)
	if !s.adopt(s.log) {
		s.t.Fatalf("%s: the open log differs", s.name)
	}
	if err == nil && len(s.refused) > 0 { // Raft would now acknowledge all entries of the open log.
		s.refused = slices.DeleteFunc(s.refused, func(list []*pb.Entry) bool {
			return len(list) < len(s.list) || !slices.Equal(list[:len(s.list)], s.list)
		})
		s.checkImages()
	}
}

func (s *shortage) allow(err error) {
	if err != nil && !errors.Is(err, ErrNoRoom) {
		s.t.Fatalf("%s: %v", s.name, err)
	}
}

// adopt continues with the entries of the open log, and reports whether the model allows them.
func (s *shortage) adopt(l *Log) bool {
	list, found := s.find(l)
	if found && len(s.refused) > 0 {
		s.refused = append(s.refused, s.list)
		s.list = list
	}
	return found
}

func (s *shortage) find(l *Log) ([]*pb.Entry, bool) {
	for _, list := range append(slices.Clip(s.refused), s.list) {
		if equals(s.t, l, list, 1<<20) {
			return list, true
		}
	}
	return nil, false
}

// checkImages loads what a kill and two kinds of power loss would leave.
func (s *shortage) checkImages() {
	for i, image := range []*vfs.Mem{s.mem.KillClone(), s.mem.CrashClone(vfs.CrashOptions{}),
		s.mem.CrashClone(vfs.CrashOptions{Rand: s.rng, KeepUnsynced: 0.5, Tear: true})} {
		l := newLog(image, dir, fileBytes)
		if err := l.Load(origin); err != nil {
			s.t.Fatalf("%s: image %d: %v", s.name, i, err)
		}
		if _, found := s.find(l); !found {
			s.t.Fatalf("%s: image %d ends at entry %d, and the log at %d", s.name, i, l.Tail(), s.log.Tail())
		}
	}
}

// needsSpace reports whether an operation can fail on a full disk, on one file system or another.
func needsSpace(op faultfs.Op) bool {
	switch op.Kind {
	case faultfs.Read, faultfs.ReadDir, faultfs.Stat, faultfs.Close, faultfs.Open:
		return op.Flag&os.O_CREATE != 0
	}
	return true
}

// The disk is full at each operation, one per run: for that one only, or until all changes of the file have been tried.
func TestLog_FullDiskAtEachOperation(t *testing.T) {
	sample.Slow(t)
	for _, effect := range []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Lose} {
		for _, lasts := range []bool{false, true} {
			for n, met := 0, true; met; n++ {
				fault := faultfs.Fault{N: n, Forever: lasts, Effect: effect, Err: syscall.ENOSPC}
				fault.Match = func(op faultfs.Op) bool {
					return needsSpace(op) && (effect != faultfs.Lose || op.Kind != faultfs.SyncDir)
				}
				met = outliveShortage(t, fault, changesOfFile)
			}
		}
	}
}

// A running log also survives a full disk that opening or closing a file reports.
func TestLog_FullDiskAtOpenAndClose(t *testing.T) {
	steps := slices.Concat(changesOfFile[:7], changesOfFile[8:]) // without the restart
	for n, met := 0, true; met; n++ {
		kinds := []faultfs.Kind{faultfs.Open, faultfs.Close, faultfs.Stat}
		met = outliveShortage(t, faultfs.Fault{Kinds: kinds, N: n, Err: syscall.ENOSPC}, steps)
	}
}

func outliveShortage(t *testing.T, fault faultfs.Fault, steps []func(*shortage) error) (met bool) {
	s := &shortage{t: t, rng: rand.New(rand.NewPCG(uint64(fault.N), 3)), mem: vfs.NewMem(), term: 3}
	s.name = fmt.Sprintf("operation %d, effect %d, lasting %t", fault.N, fault.Effect, fault.Forever)
	s.fsys = faultfs.New(s.mem, faultfs.Plan{})
	s.log = begin(t, s.fsys)
	if fault.N%2 == 1 {
		fault.Rand = s.rng
	}
	s.fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{fault}})
	for _, do := range steps {
		s.step(do)
	}
	met = s.fsys.Fired()
	s.fsys.SetPlan(faultfs.Plan{})
	for range 8 { // Every file that was kept is used again.
		s.step(func(s *shortage) error {
			if err := s.grow(); err != nil {
				t.Fatalf("%s: with space, a write returns %v", s.name, err)
			}
			return nil
		})
	}
	return met
}

// The old file cannot get its seal, and the new one has space that was never written.
func TestAppend_FullDiskThatCopiesOnWrite(t *testing.T) {
	mem := vfs.NewMem()
	mem.SetCopyOnWrite(true)
	l := begin(t, mem)
	add(t, l, 5, 70)
	must(t, l.Supply())
	mem.SetCapacity(mem.Used())
	add(t, l, 5, 70)
	if len(l.files) != 2 {
		t.Fatalf("the log has %d files, want 2", len(l.files))
	}
	mem.SetCapacity(0)
	add(t, l, 1, 70)
	must(t, mem.Remove(l.files[1].Name()))
	if err := newLog(mem, dir, fileBytes).Load(origin); !errors.Is(err, ErrDamaged) {
		t.Errorf("without its newest file, the log loads with %v", err)
	}
}
