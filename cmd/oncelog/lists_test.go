package main

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// followerListener answers one request for a list of groups or transactions as a follower does, after each call of
// follows.Store(true).
type followerListener struct {
	net.Listener
	follows atomic.Bool
}

func (l *followerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &followerConn{Conn: c, follows: &l.follows}, nil
}

type followerConn struct {
	net.Conn
	follows *atomic.Bool
	unread  []byte // the rest of one request
}

func (c *followerConn) Read(b []byte) (int, error) {
	for len(c.unread) == 0 {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(c.Conn, frame); err != nil {
			return 0, err
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		if _, err := io.ReadFull(c.Conn, frame[4:]); err != nil {
			return 0, err
		}
		key := kmsg.Key(binary.BigEndian.Uint16(frame[4:]))
		isList := key == kmsg.ListGroups || key == kmsg.ListTransactions
		if !isList || !c.follows.Swap(false) {
			c.unread = frame
			break
		}
		empty := key.Response()
		empty.SetVersion(int16(binary.BigEndian.Uint16(frame[6:])))
		body := empty.AppendTo(append(frame[8:12], 0)) // The header has the correlation id, and no tagged fields.
		if _, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// During a change of leader, every node can answer as a follower.
func TestCommands_EmptyListDuringChangeOfLeader(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	l := &followerListener{Listener: inner}
	b, err := broker.Start(newShop(t).where, broker.Options{Listener: l})
	noError(t, err)
	t.Cleanup(func() { noError(t, b.Close(context.Background())) })
	s := shop{t, "--server=" + b.Addr()}
	during := func(status int, remark, line string) string {
		t.Helper()
		l.follows.Store(true)
		out := s.want(status, remark, line)
		if l.follows.Load() {
			t.Fatalf("%s has asked for no list", line)
		}
		return out
	}
	s.want(0, "", "group reset WHERE billing --topic orders --to 6")
	s.want(0, "", "consume WHERE --topic orders --share-group workers --from earliest --max 1")

	saved := s.save(during(0, "", "group reset WHERE billing --topic orders --to earliest"))
	s.want(0, "", "group reset WHERE billing --undo", saved)
	s.offsets("billing", "6 6")

	for line, want := range map[string]string{"group list WHERE": "billing", "group describe WHERE billing": "orders", "txn list WHERE": "till"} {
		if out := during(0, "", line); !strings.Contains(out, want) {
			t.Errorf("%s prints no %q:\n%s", line, want, out)
		}
	}
	if out := during(0, "", "txn hanging WHERE --max-transaction-timeout 0s --end"); out != "" {
		t.Errorf("a live transaction was ended:\n%s", out)
	}
	during(2, "is not a share group", "consume WHERE --topic orders --share-group billing")
	during(0, "billing", "topic trim WHERE orders --before 8 --dry-run")
	during(0, "", "group delete WHERE workers --topic orders")
}
