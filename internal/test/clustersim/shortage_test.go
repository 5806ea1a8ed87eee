package clustersim

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// starve fails the operations of a process's store that need what errno lacks, after the first n of them. The
// result ends the shortage, and reports whether an operation has failed.
func (p *process) starve(n int, errno syscall.Errno) (end func() bool) {
	p.disk.Before = func(op faultfs.Op) error {
		needs := op.Kind == faultfs.Open || op.Kind == faultfs.ReadDir || op.Kind == faultfs.SyncDir
		if errno == syscall.ENOSPC {
			needs = op.Flag&os.O_CREATE != 0 || op.Kind == faultfs.Write || op.Kind == faultfs.Allocate || op.Kind == faultfs.Mkdir
		}
		if needs && !isOfNode(op.Name) {
			n--
			if n < 0 {
				return errno
			}
		}
		return p.beforeOperation(op)
	}
	return func() bool {
		p.disk.Before = p.beforeOperation
		return n < 0
	}
}

// A shortage begins on all nodes at each operation of their stores, while the leader creates a topic and an internal
// one. No node can take over, so each must get its partitions back by itself.
func TestShortage_NodesRecover(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.ENOSPC} {
		for n, met := 0, true; met; n += sample.Size(1, 7) {
			w, v := simulate(t, uint64(n+1), func(w *world) { met = outliveShortage(w, n, errno) })
			if v != nil {
				t.Fatalf("%q\n%v from operation %d on: %v", w.trace[max(len(w.trace)-40, 0):], errno, n, v)
			}
		}
	}
}

func outliveShortage(w *world, n int, errno syscall.Errno) (met bool) {
	m, p := running3(w)
	w.awaitSync()
	var ends []func() bool
	for _, process := range w.processes() {
		ends = append(ends, process.starve(n, errno))
	}
	config := oncelog.TopicConfig{Partitions: 2}
	_, err := once(w.leader(), func(s *oncelog.Store) (struct{}, error) {
		if err := s.CreateTopic(ctx, "new", config); err != nil {
			return struct{}{}, err
		}
		return struct{}{}, owner.Inside(s).CreateStateTopic(ctx, "__consumer_offsets")
	})
	w.note("the topics are created: %v", err)
	w.sleep(time.Second)
	for _, end := range ends {
		met = end() || met
	}

	m.create("new", config)
	p.writeSome(2)
	m.newTransactor("after").transact(true)
	w.awaitSync()
	m.check()
	return met
}
