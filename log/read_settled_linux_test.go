package log

import "testing"

// wantSendFile reads one batch in place, and checks whether it may be sent from its file.
func (b *portionBed) wantSendFile(what string, offset int64, want bool) {
	b.t.Helper()
	if err := b.l.writeBack(true); err != nil {
		b.t.Fatal(err)
	}
	f, err := b.l.Read(offset, ReadOptions{InPlace: true, BytesMax: 100 << 10})
	if err != nil {
		b.t.Fatal(err)
	}
	defer f.Close()
	if f.window == nil || f.next != offset+1 {
		b.t.Fatalf("%s: the result is a copy, or ends at offset %d", what, f.next)
	}
	if f.CanSendFile() != want {
		b.t.Errorf("%s: CanSendFile is %t", what, !want)
	}
}

// run appends batches, and flushes them together.
func (b *portionBed) run(batches, size int) {
	b.t.Helper()
	b.queue(batches, size)
	b.flush()
}

// Recovery would take damage in the journal's last run for a torn write, and cut its batches.
func TestCanSendFile_OnceALaterRunIsDurable(t *testing.T) {
	b := newPortionBed(t, 64<<20)
	b.run(10, 64<<10)
	b.wantSendFile("in the only run", 0, false)
	b.run(10, 64<<10)
	b.wantSendFile("at the end of the proven run", 9, true)
	b.wantSendFile("in the last run", 10, false)
}

// A batch that is too large for the write buffer is synced without the batches that wait there.
func TestCanSendFile_OnlyIfSyncedInSegment(t *testing.T) {
	b := newPortionBed(t, 8<<20)
	b.run(1, 64<<10)
	b.run(1, 512<<10)
	b.run(1, 100)
	b.wantSendFile("before a sync", 0, false)
	if err := b.l.flush(); err != nil {
		t.Fatal(err)
	}
	b.wantSendFile("after a sync", 0, true)
}

// The proof of removed batches does not apply to those that take their offsets.
func TestCanSendFile_FlushDuringTruncation(t *testing.T) {
	b := newPortionBed(t, 64<<20)
	b.run(1, 100)
	b.queue(10, 64<<10)
	b.l.front.Hold(1, false) // as at the start of Truncate
	b.flush()
	if err := b.l.Truncate(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	b.run(10, 64<<10)
	b.wantSendFile("in the last run", 1, false)
}
