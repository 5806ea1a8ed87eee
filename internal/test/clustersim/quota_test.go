package clustersim

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var limited = oncelog.TopicPartition{Topic: "limited"}

// exceedQuota lets the segments of the partition limited get no more blocks, while the free space stays unknown.
func exceedQuota(p *process) {
	p.disk.Before = func(op faultfs.Op) error {
		if op.Kind == faultfs.Allocate && strings.Contains(op.Name, limited.String()) {
			return syscall.EDQUOT
		}
		return p.beforeOperation(op)
	}
}

// offerRecords tries to append a record to the partition limited, and reports whether a leader took it in time.
func offerRecords(w *world, d time.Duration) bool {
	for end := w.now.Add(d); w.now.Before(end); w.sleep(200 * time.Millisecond) {
		leader := w.leader()
		if leader == nil {
			continue
		}
		err := leader.use(leader.node.Role(), time.Second, func(s *oncelog.Store) error {
			_, err := s.Append(ctx, limited, plainBatch(w), oncelog.AppendOptions{})
			return err
		})
		if err == nil {
			return true
		}
	}
	return false
}

func plainBatch(w *world) batch.Batch {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(w.now.UnixMilli(), nil, make([]byte, 100<<10))
	built, err := b.Finish()
	w.must(err)
	return built
}

func createLimited(w *world) {
	running3(w)
	w.do("create", func(s *oncelog.Store) error { return s.CreateTopic(ctx, limited.Topic, oncelog.TopicConfig{}) })
	w.awaitSync()
}

func TestQuota_LeaderHandsOver(t *testing.T) {
	play(t, func(w *world) {
		createLimited(w)
		exceedQuota(w.leader())
		if !offerRecords(w, 10*time.Second) {
			w.fail("the leader refuses records, although the other nodes have space")
		}
	})
}

// Each node tries to lead once. Then the lead stays where it is, and the cluster takes records as soon as it can.
func TestQuota_OnAllNodes(t *testing.T) {
	play(t, func(w *world) {
		createLimited(w)
		for _, p := range w.processes() {
			exceedQuota(p)
		}
		before := w.leader().node.Status().Term
		if offerRecords(w, 30*time.Second) {
			w.fail("the quota has no effect")
		}
		if terms := w.awaitLeader(3*time.Second).node.Status().Term - before; terms != 3 {
			w.fail("the lead has moved %d times, want 3", terms)
		}
		for _, p := range w.processes() {
			p.disk.Before = p.beforeOperation
		}
		if !offerRecords(w, time.Second) {
			w.fail("the cluster refuses records, although it has space again")
		}
	})
}
