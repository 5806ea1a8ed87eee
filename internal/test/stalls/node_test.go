package stalls

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func TestNode_FreesSegmentsInSteps(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	w := newWatchedFS()
	peers := map[int32]string{0: listener.Addr().String()}
	node, err := cluster.Open("data", cluster.Options{Peers: peers, Listener: listener, Store: oncelog.Options{FS: w}})
	must(t, err)
	defer func() { must(t, node.Close(context.Background())) }()
	must(t, node.Lead(t.Context(), func(_ context.Context, s *oncelog.Store) error {
		fill(t, s, oncelog.TopicConfig{})
		return deleteSegment(s)
	}))
	byRemove, shortened := 0, 0
	for end := time.Now().Add(time.Minute); byRemove+shortened == 0 && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		w.mu.Lock()
		byRemove, shortened = w.byRemove, w.shortened
		w.mu.Unlock()
	}
	if byRemove > 0 || shortened == 0 {
		t.Errorf("%d segments were freed by their removal, and %d steps were taken", byRemove, shortened)
	}
}
