package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const (
	dir       = "raft"
	fileBytes = 32 << 10
)

var origin = Origin{Replica: 9, Index: 100, Term: 2}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func entry(index, term uint64, size int) *pb.Entry {
	e := &pb.Entry{Index: &index, Term: &term, Type: pb.EntryNormal.Enum()}
	if size%7 == 1 {
		e.Type, e.Data = pb.EntryConfChange.Enum(), fmt.Append(nil, index, term)
	} else if size > 0 {
		e.Data = AppendSum(bytes.Repeat(fmt.Append(nil, index, term), size)[:size])
	}
	return e
}

// newLog returns a log that calls Supply itself instead of waiting for it.
func newLog(fsys vfs.FS, dir string, fileBytes int64) (l *Log) {
	return New(fsys, dir, fileBytes, func(<-chan struct{}) bool {
		_ = l.Supply() // the write that waits gets the error
		return true
	})
}

func prepareAndBegin(t testing.TB, l *Log) {
	must(t, l.Prepare())
	must(t, l.Begin(origin))
}

func begin(t testing.TB, fsys vfs.FS) *Log {
	l := newLog(fsys, dir, fileBytes)
	prepareAndBegin(t, l)
	return l
}

// add appends n writes of one entry each, and counts all before them as applied.
func add(t testing.TB, l *Log, n, size int) {
	for range n {
		_, last := l.Bounds()
		must(t, l.Append([]*pb.Entry{entry(last.Index+1, 3, size)}, nil, Progress{last.Index, last.Index}))
	}
}

// equals reports whether a log has the entries of a list that begins at the origin.
func equals(t *testing.T, l *Log, want []*pb.Entry, bytesMax uint64) bool {
	base, last := l.Bounds()
	if last.Index != origin.Index+uint64(len(want)) {
		return false
	}
	for next := base.Index + 1; next <= last.Index; {
		list, err := l.Entries(next, last.Index+1, bytesMax)
		if err != nil { // a seeded bug may cause this, so the caller decides on the failure
			t.Log(err)
			return false
		}
		for _, e := range list {
			w := want[next-origin.Index-1]
			if term, _ := l.Term(next); e.GetIndex() != next || e.GetTerm() != w.GetTerm() || term != w.GetTerm() || e.GetType() != w.GetType() || !bytes.Equal(e.Data, w.Data) {
				return false
			}
			next++
		}
	}
	return base == origin.ID || base.Term == want[base.Index-origin.Index-1].GetTerm()
}

// Appends, replacements, marks and trimming, until an operation fails and the process or the power is
// lost. The log then equals a list: as before the last append, as after it, or cut before it.
func TestLog_Model(t *testing.T) { compareWithModel(t, func(fsys vfs.FS) vfs.FS { return fsys }) }

func compareWithModel(t *testing.T, wrap func(vfs.FS) vfs.FS) {
	for seed := range uint64(25) {
		rng, mem := rand.New(rand.NewPCG(seed, 1)), vfs.NewMem()
		must(t, begin(t, mem).Close())
		var list []*pb.Entry
		possible := [][]*pb.Entry{nil}
		term, commit, trimmed := origin.Term, origin.Index, origin.Index
		for range 12 {
			fsys := faultfs.New(mem, faultfs.Plan{})
			l := newLog(wrap(fsys), dir, fileBytes)
			must(t, l.Load(origin))
			i := slices.IndexFunc(possible, func(want []*pb.Entry) bool { return equals(t, l, want, 5000) })
			if base, last := l.Bounds(); i < 0 || base.Index > trimmed {
				t.Fatalf("seed %d: the log has %v to %v; want %d entries, trimmed to %d at most", seed, base, last, len(list), trimmed)
			}
			list = possible[i]
			effect := []faultfs.Effect{faultfs.Torn, faultfs.Lose}[rng.IntN(2)]
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.SyncDir, faultfs.Allocate},
				N: rng.IntN(60), Forever: true, Effect: effect, Rand: rng}}})
			for err := error(nil); err == nil; {
				possible = [][]*pb.Entry{list}
				last := origin.Index + uint64(len(list))
				commit += rng.Uint64N(last - commit + 1)
				switch choice := rng.IntN(10); choice {
				case 0:
					err = l.Mark(Progress{commit, commit})
				case 1:
					trimmed = commit
					err = l.Trim(trimmed, rng.Int64N(3*fileBytes))
					l.Evict(last-rng.Uint64N(3), 32<<20)
				case 3:
					err = l.Retire()
				case 4:
					err = errors.Join(l.Supply(), l.Tidy())
				default:
					if choice == 2 {
						term, last = term+1, commit+rng.Uint64N(last-commit+1)
					}
					kept := slices.Clip(list[:last-origin.Index])
					list = kept
					for i := range 1 + rng.Uint64N(4) {
						list = append(list, entry(last+1+i, term, rng.IntN([]int{3, 300, 9000, 50000}[rng.IntN(4)])))
					}
					possible = append(possible, kept, list)
					err = l.Append(list[len(kept):], nil, Progress{commit, commit})
				}
				if err == nil && !equals(t, l, list, rng.Uint64N(20000)) {
					t.Fatalf("seed %d: the open log differs", seed)
				}
			}
			if mem = mem.KillClone(); rng.IntN(2) == 0 {
				mem = mem.CrashClone(vfs.CrashOptions{Rand: rng, KeepUnsynced: rng.Float64(), Tear: true})
			}
		}
	}
}

func edit(t *testing.T, m *vfs.Mem, name string, change func(vfs.File) error) {
	f, err := m.OpenFile(name, os.O_RDWR, 0)
	must(t, err)
	must(t, errors.Join(change(f), f.Close()))
}

func flip(pos int64) func(vfs.File) error {
	return func(f vfs.File) error {
		var b [1]byte
		_, err := f.ReadAt(b[:], pos)
		b[0] ^= 0x10
		_, writeErr := f.WriteAt(b[:], pos)
		return errors.Join(err, writeErr)
	}
}

// No flipped bit and no cut makes a marked log lose its newest entries silently.
func TestLoad_Damage(t *testing.T) {
	mem := vfs.NewMem()
	l := begin(t, mem)
	add(t, l, 10, 70) // seven in the first file, three in the second
	must(t, l.Mark(Progress{110, 110}))
	must(t, l.Close())
	load := func(name string, change func(vfs.File) error) (*Log, error) {
		m := mem.KillClone()
		edit(t, m, name, change)
		l := newLog(m, dir, fileBytes)
		return l, l.Load(origin)
	}
	for block := range int64(4) {
		for pos := range int64(recordBytes + 74) {
			if _, err := load("raft/1.raft", flip(block*blockBytes+pos)); !errors.Is(err, ErrDamaged) && (block > 0 || pos < headerBytes) {
				t.Fatalf("byte %d of block %d: %v", pos, block, err)
			}
		}
		if _, err := load("raft/1.raft", func(f vfs.File) error { return f.Truncate(block * blockBytes) }); !errors.Is(err, ErrDamaged) {
			t.Fatalf("cut to %d blocks: %v", block, err)
		}
	}
	// The older file has only applied entries.
	l, err := load("raft/0.raft", flip(3*blockBytes+20))
	if base, last := l.Bounds(); err != nil || base.Index != 107 || last.Index != 110 {
		t.Fatalf("a damaged record in the older file leaves %v to %v, %v", base, last, err)
	}
	l, err = load("raft/0.raft", flip(3*blockBytes+60))
	must(t, err)
	_, err = l.Entries(103, 104, 1000)
	if damage, ok := errors.AsType[*EntryError](err); !ok || damage.Index != 103 {
		t.Fatalf("damaged data is read with %v", err)
	}
	l.Discard(103)
	if _, err := l.Entries(103, 104, 1000); !errors.Is(err, ErrTrimmed) {
		t.Fatalf("a discarded entry is read with %v", err)
	}
	if err := newLog(mem, dir, fileBytes).Load(Origin{Replica: 10, ID: origin.ID}); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the log of another replica loads with %v", err)
	}
}

// Zeros in place of the last writes look like unused space. Only the record of the end shows the loss.
func TestLoad_ZeroedEnd(t *testing.T) {
	mem := vfs.NewMem()
	add(t, begin(t, mem), 10, 70) // seven in the first file, three in the second, and no mark
	for block := int64(1); block <= 4; block++ {
		m := mem.KillClone()
		edit(t, m, "raft/1.raft", func(f vfs.File) error {
			_, err := f.WriteAt(make([]byte, fileBytes-block*blockBytes), block*blockBytes)
			return err
		})
		if err := newLog(m, dir, fileBytes).Load(origin); errors.Is(err, ErrDamaged) != (block < 4) {
			t.Errorf("zeros from block %d on: %v", block, err)
		}
	}
	for pos := range int64(endBytes) {
		m := mem.KillClone()
		edit(t, m, "raft/end", flip(pos))
		must(t, newLog(m, dir, fileBytes).Load(origin))
	}
}

func TestFiles_OnlyTheOwnerReadsThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), dir)
	l := newLog(vfs.Machine(), path, fileBytes)
	prepareAndBegin(t, l)
	defer l.Close()
	add(t, l, 10, 70)
	names, err := l.names()
	must(t, err)
	check := func(when string) {
		for _, name := range append(names, path) {
			info, err := os.Stat(name)
			if must(t, err); !vfs.IsPrivate(info.Mode()) {
				t.Errorf("%s, %s has the mode %v", when, name, info.Mode())
			}
		}
	}
	check("when it is new")
	for _, name := range append(names, path) {
		must(t, os.Chmod(name, 0o755))
	}
	must(t, newLog(vfs.Machine(), path, fileBytes).MakePrivate())
	check("after an upgrade")
}

func TestAppend_OneWriteOneSyncAndNoNewFiles(t *testing.T) {
	mem := vfs.NewMem()
	fsys := faultfs.New(mem, faultfs.Plan{})
	l := begin(t, fsys)
	add(t, l, 1, 1000)
	fsys.SetPlan(faultfs.Plan{})
	// Each append also writes the end of the log, without a sync.
	if add(t, l, 5, 1000); fsys.Count() != 15 || fsys.Count(faultfs.Sync) != 5 {
		t.Errorf("five appends take %d operations and %d syncs", fsys.Count(), fsys.Count(faultfs.Sync))
	}
	add(t, l, 20, 1000)
	fsys.SetPlan(faultfs.Plan{})
	mem.SetCapacity(mem.Used())
	for range 10 {
		must(t, l.Trim(l.Within(fileBytes), 3*fileBytes))
		add(t, l, 7, 1000)
	}
	if n := fsys.Count(faultfs.Open, faultfs.Remove, faultfs.Rename, faultfs.SyncDir); n > 0 {
		t.Errorf("a log that is trimmed changes its directory %d times", n)
	}
	_, last := l.Bounds()
	large := []*pb.Entry{entry(last.Index+1, 3, 10*fileBytes)}
	if err := l.Append(large, nil, Progress{}); !errors.Is(err, ErrNoRoom) {
		t.Fatalf("a full device gives %v", err)
	}
	mem.SetCapacity(0)
	must(t, l.Append(large, nil, l.Progress()))
}

func TestRead_KeepsBufferAfterEviction(t *testing.T) {
	l := begin(t, vfs.NewMem())
	e := entry(101, 3, 1000)
	share := NewShare(&bufpool.Buffer{B: e.Data})
	must(t, l.Append([]*pb.Entry{e}, map[*pb.Entry]*Share{e: share}, Progress{}))
	share.Release()
	list, held, err := l.Read(101, 102, 0)
	must(t, err)
	if l.Evict(101, 32<<20); list[0] != e || !Intact(e) || share.users.Load() != 1 {
		t.Fatalf("the entry was copied, or its buffer has %d users", share.users.Load())
	}
	held.Release()
}
