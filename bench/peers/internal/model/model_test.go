package model

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

func TestDisk_FlushEnd(t *testing.T) {
	var disk counters
	d := &Disk{latency: time.Millisecond, bytesPerSecond: 250e6, count: func() (counters, error) { return disk, nil }}
	began := time.Now()
	for _, c := range []struct {
		name           string
		reset          bool
		bytes          int64
		busy, at, want time.Duration // in milliseconds
	}{
		{"nothing was written", false, 0, 0, 0, 1},
		{"1 MB takes 4 ms", false, 1e6, 0, 10, 15},
		{"the latency overlaps with that of the last flush", false, 0, 0, 11, 15},
		{"the bandwidth is shared with the last flush", false, 1e6, 0, 12, 19},
		{"an idle disk saves no bandwidth for later", false, 500e3, 0, 100, 103},
		{"the real disk has taken 3 of the 4 ms", false, 1e6, 3, 200, 202},
		{"the time of the real disk does not raise the bandwidth", false, 1e6, 3, 202, 206},
		{"a slower real disk leaves only the latency", false, 1e6, 9, 300, 301},
		{"a reset forgets what was written", true, 1e9, 0, 100, 101},
	} {
		disk.written += c.bytes
		disk.busy += c.busy * time.Millisecond
		if c.reset {
			if err := d.Reset(); err != nil {
				t.Fatal(err)
			}
		}
		got := d.flushEnd(began.Add(c.at * time.Millisecond)).Sub(began).Round(time.Microsecond)
		if got != c.want*time.Millisecond {
			t.Errorf("%s: the flush ends after %v, want %d ms", c.name, got, c.want)
		}
	}
}

func TestDisk_ReportsItsFailure(t *testing.T) {
	broken := errors.New("no counter")
	d := &Disk{bytesPerSecond: 1, count: func() (counters, error) { return counters{}, broken }}
	d.flushEnd(time.Now())
	d.count = func() (counters, error) { return counters{}, nil }
	if err := d.Reset(); !errors.Is(err, broken) {
		t.Errorf("got %v, want the earlier failure", err)
	}
	if _, err := NewDisk("/proc", 0, 1); err == nil || !strings.Contains(err.Error(), "cannot be counted") {
		t.Errorf("a directory without a disk: %v", err)
	}
}

// TestDisk_DelaysEachFlush runs sync(1), which calls fsync, fdatasync or syncfs once.
func TestDisk_DelaysEachFlush(t *testing.T) {
	const latency = 30 * time.Millisecond
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	var flushes atomic.Int64
	d := &Disk{latency: latency, count: func() (counters, error) { flushes.Add(1); return counters{}, nil }}
	process := exec.Command("sh", "-ec", `cat "$0"; sync "$0"; sync --data "$0"; sync --file-system /proc`, name)
	began := time.Now()
	if err := d.Start(process); err != nil {
		t.Fatal(err)
	}
	if err := process.Wait(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); flushes.Load() != 3 || took < 3*latency {
		t.Errorf("%d flushes in %v, want 3 that take at least %v each", flushes.Load(), took, latency)
	}
	if err := exec.Command("sync", name).Run(); err != nil || flushes.Load() != 3 {
		t.Errorf("another process: %v, and the model has seen %d flushes", err, flushes.Load())
	}
	if err := d.Reset(); err != nil {
		t.Error(err)
	}
}

// TestDisk_FlushesOverlap checks that the model takes new flushes while it holds earlier ones.
func TestDisk_FlushesOverlap(t *testing.T) {
	const flushes = 8
	begun := make(chan struct{}, flushes)
	d := &Disk{latency: time.Hour, count: func() (counters, error) { begun <- struct{}{}; return counters{}, nil }}
	script := strings.Repeat(`sync "$0" & `, flushes) + "wait"
	process := exec.Command("sh", "-c", script, t.TempDir())
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := d.Start(process); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Kill(-process.Process.Pid, syscall.SIGKILL); err != nil {
			t.Error(err)
		}
		_ = process.Wait() // The error says that it was killed.
	}()
	for n := range flushes {
		select {
		case <-begun:
		case <-time.After(time.Minute):
			t.Fatalf("only %d of %d flushes have begun", n, flushes)
		}
	}
}

func TestLink_DelaysBothDirections(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // The client notices missing bytes.
		}
	}()
	address, err := Link(t.Context(), echo.Addr().String(), roundTrip)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{1, 20 * pipeBytes} {
		sent, got := make([]byte, size), make([]byte, size)
		if _, err := random.Read(sent); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		written := make(chan error, 1)
		go func() { // The buffers need not hold all of it.
			_, err := conn.Write(sent)
			written <- err
		}()
		_, err := io.ReadFull(conn, got)
		if err = errors.Join(err, <-written); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d bytes did not come back unchanged: %v", size, err)
		}
		if took := time.Since(began); took < roundTrip {
			t.Errorf("%d bytes came back after %v, want at least %v", size, took, roundTrip)
		}
	}
}

// TestLink_EndsWhileNobodyReads fills all buffers between a sender and a receiver that does not read. The
// end of the link must still reach the sender.
func TestLink_EndsWhileNobodyReads(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	address, err := Link(ctx, listener.Addr().String(), time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	receiver, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()
	sender, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	data := make([]byte, pipeBytes)
	sendUntilError := func(patience time.Duration) (err error) {
		for err == nil {
			if err = sender.SetDeadline(time.Now().Add(patience)); err == nil {
				_, err = sender.Write(data)
			}
		}
		return err
	}
	if err := sendUntilError(200 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %v, want a write that blocks", err)
	}
	cancel()
	if err := sendUntilError(time.Minute); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the link has kept its connection open")
	}
}
