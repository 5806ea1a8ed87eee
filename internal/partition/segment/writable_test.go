package segment

import (
	"errors"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// crowded returns a bed with a limit of two written files and with three segments.
func crowded(t *testing.T) (*bed, []*Segment) {
	b := newBed(t)
	b.env.Files = NewFiles(1, 2)
	var segments []*Segment
	for i := range int64(3) {
		segments = append(segments, b.active(i*1000, 100, history(i*1000, 5)))
	}
	return b, segments
}

func TestWritableFile_ReopensAfterEviction(t *testing.T) {
	b, segments := crowded(t)
	b.env.SyncLog = func(bool) bool {
		for _, s := range segments {
			b.ok(s.Sync())
		}
		return true
	}
	for i := range 20 {
		s := segments[i%3]
		b.append(s, record(s.Base+100+int64(i), 1, 5, 20))
		b.env.Files.SyncAndClose(nil)
		if n := b.env.Files.Active(); n > 2 {
			t.Fatalf("%d files are open, want at most 2", n)
		}
	}
	for _, s := range segments {
		if _, _, err := Rebuild(s.active.file, s.Base, s.Size(), 100); err != nil {
			t.Error(err)
		}
		b.ok(s.Retire())
	}
	if n := b.env.Files.Active(); n != 0 {
		t.Errorf("%d files are left", n)
	}
}

// TestCreate_IdleFilesAreClosedMeanwhile closes idle files before each file operation, as another log may.
func TestCreate_IdleFilesAreClosedMeanwhile(t *testing.T) {
	for _, prepared := range []bool{false, true} {
		b := newBed(t)
		b.env.Files = NewFiles(1, 1)
		b.ok(Prepare(b.env, 4096))
		b.env.FS = faultfs.New(b.mem, faultfs.Plan{Hook: func(faultfs.Op) error {
			b.env.Files.Relieve(syscall.EMFILE)
			return nil
		}})
		s, err := Create(b.env, 0, 1<<20, 100, prepared, 100)
		b.ok(err)
		b.ok(s.Retire())
	}
}

// TestWritableFile_StaysOpenUntilSynced: a descriptor that was used for writing stays
// open until the sync, because the device can still refuse the data.
func TestWritableFile_StaysOpenUntilSynced(t *testing.T) {
	b, segments := crowded(t)
	safe := false
	b.env.SyncLog = func(bool) bool { return safe }
	for b.env.Files.Relieve(syscall.EMFILE) {
	}
	if closed := b.env.Files.SyncAndClose(syscall.EMFILE); closed || b.env.Files.Active() != 3 {
		t.Errorf("%d files are open, want all 3", b.env.Files.Active())
	}
	safe = true
	if closed := b.env.Files.SyncAndClose(syscall.EMFILE); !closed {
		t.Error("no file was closed once that was safe")
	}
	b.ok(segments[2].Retire())
}

// TestWritableFile_ReaderKeepsRemovedSegment pins a segment whose descriptor is closed,
// and gives its name to another file.
func TestWritableFile_ReaderKeepsRemovedSegment(t *testing.T) {
	b, segments := crowded(t)
	s := segments[0]
	h, err := s.Acquire()
	b.ok(err)
	b.env.SyncLog = func(bool) bool { return true }
	for b.env.Files.SyncAndClose(syscall.EMFILE) {
	}
	b.ok(s.Retire())
	b.ok(Remove(b.env, s))
	b.write(name(0, KindLog), []byte("another file of that name"))
	var head [61]byte
	if _, err := h.File.ReadAt(head[:], 0); err != nil || string(head[:]) != string(history(0, 1)[0][:61]) {
		t.Errorf("read %q, %v", head, err)
	}
	b.ok(h.Release())
	if _, err := h.File.ReadAt(head[:], 0); !errors.Is(err, ErrGone) {
		t.Errorf("read after release: %v", err)
	}
}

// TestFiles_OpenUntilSynced: while one caller waits for the sync of a file, another one must not
// close it. An error of the device could get lost.
func TestFiles_OpenUntilSynced(t *testing.T) {
	b, _ := crowded(t)
	open, asked := b.env.Files.Active(), false
	b.env.SyncLog = func(bool) bool {
		if !asked {
			asked = true
			b.env.Files.SyncAndClose(nil)
		}
		return false
	}
	b.env.Files.SyncAndClose(nil)
	if got := b.env.Files.Active(); got != open || !asked {
		t.Errorf("%d files are open, want %d; a sync was asked for: %t", got, open, asked)
	}
}

// TestFiles_ClosedByAnother checks that a caller without a descriptor may try again when another
// goroutine has closed the file that it synced.
func TestFiles_ClosedByAnother(t *testing.T) {
	b, segments := crowded(t)
	b.env.SyncLog = func(bool) bool {
		for _, s := range segments {
			b.ok(s.Sync())
		}
		for b.env.Files.Relieve(syscall.EMFILE) {
		}
		return true
	}
	if !b.env.Files.SyncAndClose(syscall.EMFILE) {
		t.Errorf("no file is reported as closed, and %d of 3 are open", b.env.Files.Active())
	}
}

// TestFiles_BoundedWhileOthersSync checks that writers do not use up the descriptors while every
// log is being synced by another goroutine, as during a checkpoint.
func TestFiles_BoundedWhileOthersSync(t *testing.T) {
	const limit = 30
	b := newBed(t)
	b.env.Files = NewFiles(1, limit)
	b.env.SyncLog = func(wait bool) bool { return wait }
	for i := range int64(3 * limit) {
		b.active(i*1000, 100, history(i*1000, 5))
		if b.env.Files.Crowded() {
			b.env.Files.CloseSome()
		}
		if n := b.env.Files.Active(); n > limit*4/3 {
			t.Fatalf("%d files are open with a limit of %d", n, limit)
		}
	}
}
