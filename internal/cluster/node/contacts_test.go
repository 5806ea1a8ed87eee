package node

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

// TestStatus_ResetLinkHasOneReason checks that the reason for a wait does not contain the local port of
// a connection. Events with the same text are reported only once in repeatInterval.
func TestStatus_ResetLinkHasOneReason(t *testing.T) {
	own, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	other, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var resets sync.WaitGroup
	defer resets.Wait()
	defer other.Close()
	resets.Go(func() {
		for c, err := other.Accept(); err == nil; c, err = other.Accept() {
			_, _ = c.Read(make([]byte, 1)) // The node has connected when it writes.
			_ = c.(*net.TCPConn).SetLinger(0)
			_ = c.Close()
		}
	})
	tr, err := transport.New(transport.Options{Listener: own})
	must(t, err)
	defer tr.Close()
	o := Options{Node: 1, Peers: map[int32]string{1: own.Addr().String(), 2: other.Addr().String()}, Transport: tr}
	o.Store.FS, o.CheckpointBytes, o.LogFileBytes = oncelog.NewMemFS(), 1<<20, 1<<20
	n, err := Open("data", o)
	must(t, err)
	defer func() { must(t, n.Close(context.Background())) }()

	for deadline := time.After(time.Minute); ; {
		changed, reason := n.Changed(), n.Status().Waiting
		if strings.Contains(reason, " tcp ") {
			if strings.Contains(strings.ReplaceAll(reason, other.Addr().String(), ""), "127.0.0.1:") {
				t.Errorf("the reason has the local address of a connection: %s", reason)
			}
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("no network error in %q", reason)
		}
	}
}
