package spool

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestQueue_Model writes to and reads from queues that share a small spool whose operations fail now and then.
func TestQueue_Model(t *testing.T) {
	const blocksMax = 12
	source := rand.NewChaCha8([32]byte{})
	random, mem := rand.New(source), vfs.NewMem()
	faulty := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if (op.Kind == faultfs.Write || op.Kind == faultfs.Open) && random.IntN(10) == 0 {
			return syscall.ENOSPC
		}
		return nil
	}})
	s := New(faulty, "/", blocksMax*BlockBytes)
	queues := []Queue{s.Queue(), s.Queue(), s.Queue()}
	models := make([]bytes.Buffer, len(queues))
	refused := 0
	for range 3000 {
		i := random.IntN(len(queues))
		q, model := &queues[i], &models[i]
		switch step := random.IntN(20); {
		case step == 0:
			q.Close()
			model.Reset()
		case step < 9:
			p := make([]byte, random.IntN(3*BlockBytes))
			_, _ = source.Read(p)
			n, err := q.Write(p)
			model.Write(p[:n])
			if errors.Is(err, ErrFull) {
				refused++
			}
			if (err == nil) != (n == len(p)) {
				t.Fatalf("wrote %d of %d bytes: %v", n, len(p), err)
			}
		case !q.Empty():
			p := make([]byte, BlockBytes)
			n, err := q.Next(p)
			if err != nil || n == 0 || !bytes.Equal(p[:n], model.Next(n)) {
				t.Fatalf("read %d other bytes than were written: %v", n, err)
			}
		}
		if q.Empty() != (model.Len() == 0) || mem.Used() > blocksMax*BlockBytes {
			t.Fatalf("%d bytes are left, the queue is empty: %v, and the file has %d bytes", model.Len(), q.Empty(), mem.Used())
		}
	}
	for i := range queues {
		queues[i].Close()
	}
	names, err := mem.ReadDir("/")
	if refused == 0 || s.Used() != 0 || s.file != nil || len(names) > 0 || err != nil {
		t.Errorf("after %d refusals, %d bytes are used, and the directory has %v: %v", refused, s.Used(), names, err)
	}
}

func TestQueue_Damage(t *testing.T) {
	q := New(vfs.NewMem(), "/", BlockBytes).Queue()
	defer q.Close()
	if _, err := q.Write([]byte("offset 100")); err != nil {
		t.Fatal(err)
	}
	if _, err := q.file.WriteAt([]byte("9"), 7); err != nil {
		t.Fatal(err)
	}
	if n, err := q.Next(make([]byte, BlockBytes)); n != 0 || !errors.Is(err, ErrDamaged) {
		t.Errorf("read %d bytes: %v", n, err)
	}
}

func TestQueue_LeavesSpaceToTheStore(t *testing.T) {
	const capacity = 64 << 20
	mem := vfs.NewMem()
	mem.SetCapacity(capacity)
	q := New(mem, "/", 1<<30).Queue()
	defer q.Close()
	if n, err := q.Write(make([]byte, capacity/2)); n > capacity/4 || n < capacity/5 || !errors.Is(err, ErrFull) {
		t.Errorf("the spool has taken %d of %d free bytes: %v", n, capacity, err)
	}
}

func TestQueue_NoPlainTextOnDisk(t *testing.T) {
	q := New(vfs.NewMem(), "/", 2*BlockBytes).Queue()
	defer q.Close()
	secret := []byte("password")
	if _, err := q.Write(bytes.Repeat(secret, 2*BlockBytes/len(secret))); err != nil {
		t.Fatal(err)
	}
	stored := make([]byte, 2*BlockBytes)
	if n, err := q.file.ReadAt(stored, 0); n < len(stored) {
		t.Fatal(err)
	}
	if bytes.Contains(stored, secret) || bytes.Equal(stored[:BlockBytes], stored[BlockBytes:]) {
		t.Error("the file has the secret, or has the same key stream in two blocks")
	}
}
