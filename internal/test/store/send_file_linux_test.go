package store

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// socketPair returns the ends of a connection, and the socket of the first, which holds about 64 KiB.
func (b *mappedBed) socketPair() (near, far net.Conn, socket syscall.RawConn) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	b.must(err)
	b.must(syscall.SetsockoptInt(fds[0], syscall.SOL_SOCKET, syscall.SO_SNDBUF, 32<<10))
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		ends[i], err = net.FileConn(f)
		b.must(errors.Join(err, f.Close()))
		b.must(ends[i].SetDeadline(time.Now().Add(time.Minute)))
		b.Cleanup(func() { ends[i].Close() })
	}
	socket, err = ends[0].(syscall.Conn).SyscallConn()
	b.must(err)
	return ends[0], ends[1], socket
}

// newSettledBed returns a bed on the disk whose records are below the recovery point.
func newSettledBed(t *testing.T, o oncelog.Options) *mappedBed {
	b := newMappedBed(t, nil, o)
	b.reopen(o)
	return b
}

// reopen closes the store, which records the recovery points, and opens it again.
func (b *mappedBed) reopen(o oncelog.Options) {
	b.must(b.store.Close(b.Context()))
	var err error
	o.FS, o.Durability, o.Manual = b.fs, oncelog.DurabilityOS, true
	b.store, err = oncelog.Open(b.dir, o)
	b.must(err)
}

func TestSendFile_Ranges(t *testing.T) {
	b := newSettledBed(t, oncelog.Options{SegmentBytes: 1 << 20})
	_, far, socket := b.socketPair()
	for _, offset := range []int64{0, 7, 1100} { // the last is in the active segment
		want, f := b.fetch(offset, oncelog.FetchOptions{}).Bytes(), b.fetch(offset, onlyInPlace)
		for _, r := range [][2]int{{0, len(want)}, {0, 0}, {5000, 300_001}, {len(want) - 1, len(want)}, {len(want), len(want)}} {
			got, read := make([]byte, r[1]-r[0]), make(chan error)
			go func() { _, err := io.ReadFull(far, got); read <- err }()
			sent, err := f.SendFile(socket, r[0], len(got))
			if b.must(errors.Join(err, <-read)); sent != len(got) || !bytes.Equal(got, want[r[0]:r[1]]) {
				t.Errorf("offset %d, bytes %v: %d were sent, or others", offset, r, sent)
			}
		}
		for _, r := range [][2]int{{-1, 1}, {0, -1}, {1, len(want)}, {len(want) + 1, 0}} {
			if sent, err := f.SendFile(socket, r[0], r[1]); sent != 0 || !errors.Is(err, fs.ErrInvalid) {
				t.Errorf("from and n %v: %d, %v", r, sent, err)
			}
		}
	}
}

// TestSendFile_EndsBeforeLostMarker sends a result that is shorter than what was read for it.
func TestSendFile_EndsBeforeLostMarker(t *testing.T) {
	b := newMappedBed(t, nil, oncelog.Options{})
	b.loseMarker()
	_, far, socket := b.socketPair()
	f, got := b.fetch(1400, oncelog.FetchOptions{InPlace: true, Isolation: oncelog.ReadCommitted}), make([]byte, 5000)
	_, err := f.SendFile(socket, 0, len(got))
	b.must(err)
	_, err = io.ReadFull(far, got)
	if b.must(err); f.NextOffset() != mappedRecords || !bytes.HasPrefix(f.Bytes(), got) {
		t.Errorf("the result ends at %d, or other bytes have arrived", f.NextOffset())
	}
}

func TestSendFile_AllocatesNothing(t *testing.T) {
	if sample.IsRace {
		t.Skip("pools drop what they get")
	}
	b := newSettledBed(t, oncelog.Options{})
	_, far, socket := b.socketPair()
	f, got := b.fetch(0, onlyInPlace), make([]byte, 100)
	if n := testing.AllocsPerRun(100, func() {
		_, err := f.SendFile(socket, 0, len(got))
		b.must(err)
		_, err = io.ReadFull(far, got)
		b.must(err)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestSendFile_OnlyWhatNoRecoveryCuts: a socket refers to the pages of the file, in which a cut
// leaves zeros.
func TestSendFile_OnlyWhatNoRecoveryCuts(t *testing.T) {
	b := newMappedBed(t, nil, oncelog.Options{})
	_, _, socket := b.socketPair()
	expect := func(what string, f *oncelog.Fetched, want bool) {
		t.Helper()
		_, err := f.SendFile(socket, 0, 0)
		if f.CanSendFile() != want || want && err != nil || !want && !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: CanSendFile is %t, and SendFile returns %v", what, f.CanSendFile(), err)
		}
	}
	expect("no result", nil, false)
	expect("synced only", b.fetch(0, onlyInPlace).Fetched, false)
	b.reopen(oncelog.Options{})
	expect("up to the point", b.fetch(1000, onlyInPlace).Fetched, true)
	mustAppend(t, b.store, partition(0), "one more")
	b.must(b.store.Sync(t.Context()))
	expect("beyond the point", b.fetch(1000, onlyInPlace).Fetched, false)
	expect("a copy", b.fetch(0, oncelog.FetchOptions{}).Fetched, false)
	copied := b.fetch(0, onlyInPlace)
	copied.Bytes()
	expect("copied by Bytes", copied.Fetched, false)
	b.reopen(oncelog.Options{ReadOnly: true})
	expect("read-only", b.fetch(0, onlyInPlace).Fetched, false)
}

// TestSendFile_Interrupted does something while the socket is full.
func TestSendFile_Interrupted(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(b *mappedBed, near, far net.Conn) error
		want error
	}{
		"deadline": {func(_ *mappedBed, near, _ net.Conn) error { return near.SetDeadline(time.Now()) }, os.ErrDeadlineExceeded},
		"closed":   {func(_ *mappedBed, near, _ net.Conn) error { return near.Close() }, net.ErrClosed},
		"peer":     {func(_ *mappedBed, _, far net.Conn) error { return far.Close() }, errors.ErrUnsupported},
		"deleted":  {func(b *mappedBed, _, _ net.Conn) error { return b.store.DeleteTopic(b.Context(), "t") }, errors.ErrUnsupported},
		"store":    {func(b *mappedBed, _, _ net.Conn) error { return b.store.Close(b.Context()) }, errors.ErrUnsupported},
		"cut":      {func(b *mappedBed, _, _ net.Conn) error { return os.Truncate(b.path(), 900_001) }, oncelog.ErrFault},
	} {
		b := newSettledBed(t, oncelog.Options{})
		near, far, socket := b.socketPair()
		want, f := b.fetch(0, oncelog.FetchOptions{}).Bytes(), b.fetch(0, onlyInPlace)
		var sent int
		var sendErr error
		done := make(chan struct{})
		go func() {
			defer close(done)
			sent, sendErr = f.SendFile(socket, 0, f.Len())
			near.Close()
		}()
		got := make([]byte, 1)
		_, err := far.Read(got)
		b.must(errors.Join(err, c.do(b, near, far)))
		if c.want == os.ErrDeadlineExceeded { // it ends only a wait, which a fast peer could spare
			<-done
		}
		rest, readErr := io.ReadAll(far)
		if <-done; !errors.Is(sendErr, c.want) || sent == len(want) {
			t.Errorf("%s: %d bytes are sent: %v", name, sent, sendErr)
		}
		if readErr == nil && !bytes.Equal(append(got, rest...), want[:sent]) {
			t.Errorf("%s: %d bytes are sent, and %d have arrived, or others", name, sent, 1+len(rest))
		}
	}
}

func TestSendFile_OtherFileSystem(t *testing.T) {
	b := newMappedBed(t, vfs.NewMem(), oncelog.Options{})
	b.reopen(oncelog.Options{})
	_, _, socket := b.socketPair()
	if sent, err := b.fetch(0, onlyInPlace).SendFile(socket, 0, 1); sent != 0 || !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("%d, %v", sent, err)
	}
}
