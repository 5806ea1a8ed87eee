package log

import (
	"testing"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// room is the write-ahead path of logs under test, as a store has it.
type room struct{ *wal.Manager }

// newRoom returns a room with so many bytes of memory and of journal.
func newRoom(t testing.TB, fs vfs.FS, memory, journal int64, manual bool) *room {
	t.Helper()
	const dir = "room"
	if err := fs.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return &room{wal.NewManager(wal.Options{FS: fs, Dir: dir, MemoryBytes: memory, MappedBytes: 256 << 10, JournalBytes: journal, Manual: manual})}
}

func (r *room) Writer(fsync bool) (*wal.Writer, error) {
	inUse := func() error { return nil }
	var err error
	if fsync {
		err = r.StartJournal([16]byte{}, inUse)
	} else {
		err = r.MapFile([16]byte{}, [16]byte{}, 1, false, inUse)
	}
	return r.Manager.Writer(fsync), err
}

func (r *room) Help()          {}
func (r *room) FreeJournal()   {}
func (r *room) Unblock() error { return nil }

// back opens the log again with workers, memory and a journal, until the test ends. A test
// that counts events must not call it.
func (b *bed) back() { b.backWith(8 << 20) }

// backWith is back with so many bytes of memory.
func (b *bed) backWith(memory int64) { b.backBy(newRoom(b.t, b.fs, memory, 8<<20, false)) }

// backBy is back with the given write-ahead path.
func (b *bed) backBy(r *room) {
	b.t.Helper()
	if _, err := b.l.Close(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
	w := NewWorkers(1)
	b.o.Workers, b.o.host.Backing, b.o.Events, b.o.host.Files = w, r, nil, segment.NewFiles(100, 100)
	b.open()
	b.t.Cleanup(func() {
		w.Close()
		_ = b.l.Abandon()
		_, _ = r.Manager.Close()
	})
}

// eitherWay runs a test on a log whose appends go straight into its files, and on one with
// write buffer and journal.
func eitherWay(t *testing.T, c Config, test func(t *testing.T, b *bed)) {
	t.Run("files", func(t *testing.T) { test(t, newDirectBed(t, c)) })
	t.Run("journal", func(t *testing.T) {
		b := newDirectBed(t, c)
		b.back()
		test(t, b)
	})
}
