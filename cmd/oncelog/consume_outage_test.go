package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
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

// shopWithOutage returns a broker with the records a and b, whose outage begins at the first request of a kind.
func shopWithOutage(t *testing.T, at kmsg.Key) (shop, *outageListener) {
	ports, err := port.Reserve(1)
	noError(t, err)
	l := &outageListener{}
	l.first, err = net.Listen("tcp", ports[0].String())
	noError(t, err)
	l.ended, l.finish = context.WithCancel(context.Background())
	o := broker.Options{Listener: failingListener{l, func(key kmsg.Key) bool {
		if key == at {
			l.begin()
		}
		return l.begun.Load() && l.ended.Err() == nil
	}}}
	s := shop{t, "--server=" + brokertest.StartWith(t, "", o, "orders").Addr()}
	s.want(0, "", "produce WHERE --topic orders", s.save("a\nb\n"))
	return s, l
}

// outageEnder is a standard error that ends an outage when the command reports it.
type outageEnder struct {
	text   strings.Builder
	outage *outageListener
}

func (w *outageEnder) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "trying again") {
		w.outage.end()
	}
	return w.text.Write(b)
}

func TestConsume_GroupOutlastsRefusedConnections(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	const consume = "consume --topic orders --group billing --from earliest --format %v "
	for _, at := range []kmsg.Key{kmsg.JoinGroup, kmsg.OffsetFetch, kmsg.OffsetCommit} {
		t.Run(at.Name(), func(t *testing.T) {
			t.Parallel()
			s, outage := shopWithOutage(t, at)
			var stdout strings.Builder
			stderr := outageEnder{outage: outage}
			status := run(strings.Fields(consume+"--timeout 5m "+s.where), &stdout, &stderr)
			if status != 0 || stdout.String() != "ab" || !strings.Contains(stderr.text.String(), "trying again") {
				t.Fatalf("exit status %d, want 0, the records a and b, and a note:\n%s\n%s", status, &stdout, &stderr.text)
			}
			s.offsets("billing", "2")
		})
	}
}

func TestConsume_EndsWithoutLeavingAnUnreachedGroup(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	for group, at := range map[string]kmsg.Key{"--group": kmsg.JoinGroup, "--share-group": kmsg.ShareFetch} {
		t.Run(at.Name(), func(t *testing.T) {
			t.Parallel()
			s, _ := shopWithOutage(t, at)
			began := time.Now()
			s.want(2, "(--timeout)", "consume --topic orders --timeout 3s WHERE "+group+" billing")
			if took := time.Since(began); took > 35*time.Second { // The client library tries for 45 seconds.
				t.Errorf("the command has ended after %v, because it has waited to leave the group", took)
			}
		})
	}
}

func TestConsume_FollowObeysCtrlCWhileItCannotCommit(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	s, _ := shopWithOutage(t, kmsg.OffsetCommit)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "oncelog", strings.Fields("consume --topic orders --group billing --from earliest --follow --timeout 5m "+s.where)...)
	pipe, err := cmd.StderrPipe()
	noError(t, err)
	noError(t, cmd.Start())

	stderr := bufio.NewReader(pipe)
	note, _ := stderr.ReadString('\n')   // Without a line, the check below fails.
	_ = cmd.Process.Signal(os.Interrupt) // It may have ended.
	rest, err := io.ReadAll(stderr)
	noError(t, err)
	err = cmd.Wait()
	if err != nil || !strings.Contains(note, "trying again") || !strings.Contains(string(rest), "may be read again") {
		t.Errorf("the command ends with %v, want success, a note at once, and a warning after Ctrl-C:\n%s%s", err, note, rest)
	}
}
