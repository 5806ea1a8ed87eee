package segment

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// peekBed finds out which reads are mapped. A window of a Mem is a copy from its last check, so it lacks a later change.
type peekBed struct {
	*bed
	s     *Segment
	peeks Peeks
}

func withPeekBed(t *testing.T, test func(*peekBed)) {
	synctest.Test(t, func(t *testing.T) {
		b, s := windowed(t, 10)
		test(&peekBed{bed: b, s: s})
		b.ok(s.Retire())
	})
}

func (b *peekBed) peek(pos int64) []byte {
	got := make([]byte, 100)
	return got[:b.s.Peek(got, pos, &b.peeks)]
}

// peekMany makes enough reads for a check, with a pause after each.
func (b *peekBed) peekMany(pos int64, pause time.Duration) {
	b.Helper()
	want := b.read(FileName(0, KindLog))[pos:][:100]
	for range 2 * peeksPerCheck {
		if !bytes.Equal(b.peek(pos), want) {
			b.Fatalf("the bytes from %d on differ from the file", pos)
		}
		time.Sleep(pause)
	}
}

func (b *peekBed) wantMapped(when string, pos int64, want bool) {
	b.Helper()
	stored := b.read(FileName(0, KindLog))[pos]
	b.overwrite(FileName(0, KindLog), pos, []byte{^stored})
	if got := b.peek(pos)[0] == stored; got != want {
		b.Errorf("%s, a mapping serves byte %d: %v, want %v", when, pos, got, want)
	}
	b.overwrite(FileName(0, KindLog), pos, []byte{stored})
}

func TestPeek_TrustsCheckForOneSecond(t *testing.T) {
	withPeekBed(t, func(b *peekBed) {
		b.wantMapped("at first", 10, false)
		b.peekMany(10, 0)
		b.wantMapped("after many reads", 500, true)
		b.wantMapped("in another window", stride+10, false)
		b.wantMapped("across the end of what was checked", stride-10, false)
		time.Sleep(time.Second - time.Millisecond)
		b.wantMapped("within a second", 10, true)
		time.Sleep(time.Millisecond)
		b.wantMapped("after a second", 10, false)
	})
}

func TestPeek_FewReadsMapNothing(t *testing.T) {
	withPeekBed(t, func(b *peekBed) {
		b.peekMany(10, 10*time.Millisecond)
		b.peekMany(10, 10*time.Millisecond)
		if b.mem.Windows() != 0 {
			b.Error("100 reads in a second have mapped a window")
		}
	})
}

// coldWindow is a window whose pages the kernel has evicted.
type coldWindow struct{ vfs.Window }

func (coldWindow) Load(int64, int64) ([]byte, error) { return nil, vfs.ErrCold }

func TestPeek_OneColdWindowEndsAllTrust(t *testing.T) {
	withPeekBed(t, func(b *peekBed) {
		b.maps(b.s, stride, 100)
		cold := b.s.windows.all()[0]
		cold.mapped = coldWindow{cold.mapped}
		b.peekMany(10, 0)
		b.wantMapped("before the miss", 10, true)
		b.peekMany(stride, 0)
		b.peekMany(10, 0)
		b.wantMapped("after the miss", 10, false)
		time.Sleep(time.Second)
		b.peekMany(10, 0)
		b.wantMapped("a second after the miss", 10, true)
	})
}

func TestPeek_ReadsFileAfterFault(t *testing.T) {
	withPeekBed(t, func(b *peekBed) {
		b.peekMany(10, 0)
		b.mem.FailWindows()
		b.peekMany(10, 0)
		b.wantMapped("after a fault", 10, false)
	})
}

func TestPeek_UntrustedWindowIsIdle(t *testing.T) {
	withPeekBed(t, func(b *peekBed) {
		b.peekMany(10, 0)
		for range 2 {
			time.Sleep(10 * time.Second)
			b.peek(10)
			b.env.Files.UnmapIdle()
		}
		if b.mem.Windows() != 0 {
			b.Error("reads that use pread keep a window mapped")
		}
	})
}
