package main

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// outageListener refuses connections from begin to end, as the address of a stopped node does.
type outageListener struct {
	first, second net.Listener
	ended         context.Context
	finish        context.CancelFunc
	begun         atomic.Bool
	once          sync.Once
	err           error // of opening second
}

func (l *outageListener) Addr() net.Addr { return l.first.Addr() }

func (l *outageListener) begin() {
	l.begun.Store(true)
	_ = l.first.Close() // It may be closed already.
}

func (l *outageListener) end() {
	l.once.Do(func() { l.second, l.err = net.Listen("tcp", l.Addr().String()) })
	l.finish()
}

func (l *outageListener) Accept() (net.Conn, error) {
	if c, err := l.first.Accept(); err == nil {
		return c, nil
	}
	if <-l.ended.Done(); l.err != nil {
		return nil, l.err
	}
	return l.second.Accept()
}

func (l *outageListener) Close() error {
	l.begin()
	if l.end(); l.err != nil {
		return l.err
	}
	return l.second.Close()
}

// shopWithOutage returns a broker with the records a and b, whose outage begins at the first request of a kind, and
// ends by itself after some time.
func shopWithOutage(t *testing.T, at kmsg.Key, length time.Duration) (shop, *outageListener) {
	ports, err := port.Reserve(1)
	noError(t, err)
	l := &outageListener{}
	l.first, err = net.Listen("tcp", ports[0].String())
	noError(t, err)
	l.ended, l.finish = context.WithCancel(context.Background())
	o := broker.Options{Listener: failingListener{l, func(key kmsg.Key) bool {
		if key == at && !l.begun.Load() {
			l.begin()
			time.AfterFunc(length, l.end)
		}
		return l.begun.Load() && l.ended.Err() == nil
	}}}
	s := shop{t, "--server=" + brokertest.StartWith(t, "", o, "orders").Addr()}
	s.want(0, "", "produce WHERE --topic orders", s.save("a\nb\n"))
	return s, l
}

func TestConsume_GroupOutlastsRefusedConnections(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	const consume = "consume --topic orders --group billing --from earliest --format %v "
	for _, at := range []kmsg.Key{kmsg.JoinGroup, kmsg.OffsetFetch, kmsg.OffsetCommit} {
		t.Run(at.Name(), func(t *testing.T) {
			t.Parallel()
			s, outage := shopWithOutage(t, at, 3*time.Second)
			var stdout, stderr strings.Builder
			status := run(strings.Fields(consume+"--timeout 5m "+s.where), &stdout, &stderr)
			if status != 0 || stdout.String() != "ab" || !outage.begun.Load() {
				t.Fatalf("exit status %d, want 0 and the records a and b after an outage:\n%s\n%s", status, &stdout, &stderr)
			}
			s.offsets("billing", "2")
		})
	}
	t.Run("until the timeout", func(t *testing.T) {
		t.Parallel()
		s, _ := shopWithOutage(t, kmsg.JoinGroup, time.Hour)
		began := time.Now()
		s.want(2, "(--timeout)", consume+"--timeout 3s WHERE")
		if took := time.Since(began); took > 35*time.Second { // The client library tries for 45 seconds.
			t.Errorf("the command has ended after %v, because it has waited to leave the group", took)
		}
	})
}
