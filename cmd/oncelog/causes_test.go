package main

import (
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestErrors_NameTheirCause covers the ways in which the client library drops the message of a broker.
func TestErrors_NameTheirCause(t *testing.T) {
	t.Parallel()
	_, admin, ann := guardedShop(t)
	admin.want(0, "", "topic create prices WHERE --config cleanup.policy=compact")
	admin.want(0, "", "topic create small WHERE --config max.message.bytes=100")
	admin.want(0, "", "acl add WHERE --user ann --topic small --operation describe")
	line := admin.save(strings.Repeat("x", 200) + "\n")
	admin.want(2, "key", "produce WHERE --topic prices", line)
	admin.want(2, "key", "produce WHERE --topic prices --transactional-id till", line)
	admin.want(2, "(the broker says: ", "produce WHERE --topic small", line)
	const topic, group = "the user may not do this with the topic", "the user may not do this with the group"
	ann.want(2, topic, "topic alter small WHERE --config retention.ms=1")
	ann.want(2, topic, "txn hanging WHERE --topic small")
	ann.want(2, group, "group reset WHERE workers --share --topic small --to earliest")
	ann.want(2, group, "consume WHERE --topic small --share-group workers")
	ann.want(2, group, "consume WHERE --topic small --group other")
	ann.want(2, "the user may not do this with the cluster", "user list WHERE")
}

func TestProduce_WarnsOfLoneCR(t *testing.T) {
	t.Parallel()
	s := shop{t, "--server=" + brokertest.Start(t, "t").Addr()}
	const warning = "has a CR without an LF"
	for input, want := range map[string]string{
		"a\rb\rc\r":  "line 1 " + warning,
		"a\nb\rc\n":  "line 2 " + warning,
		"a\r\nb\r\n": "",
		"a\nb":       "",
		"a\n\r\nb\r": "",
	} {
		var stdout, stderr strings.Builder
		status := run([]string{"produce", s.where, "--topic", "t", s.save(input)}, &stdout, &stderr)
		if got := stderr.String(); status != 0 || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: exit status %d and %q, want %q", input, status, got, want)
		}
	}
	s.want(2, warning, "produce WHERE --topic t --batch-bytes 1000", s.save(strings.Repeat("apples\r", 200)))
}

// failingListener closes its connections at each request for which fails returns true.
type failingListener struct {
	net.Listener
	fails func(kmsg.Key) bool
}

func (l failingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &failingConn{Conn: c, fails: l.fails}, nil
}

type failingConn struct {
	net.Conn
	fails  func(kmsg.Key) bool
	unread []byte // from the start of a request on
}

func (c *failingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for c.unread = append(c.unread, b[:n]...); len(c.unread) >= 6; {
		if c.fails(kmsg.Key(binary.BigEndian.Uint16(c.unread[4:]))) {
			return 0, errors.Join(net.ErrClosed, c.Close())
		}
		size := 4 + int(binary.BigEndian.Uint32(c.unread))
		if size > len(c.unread) {
			break
		}
		c.unread = c.unread[size:]
	}
	return n, err
}

// TestConsume_ShareGroupWithUnreachableBroker checks that one broker without records does not end the command while
// another one, which has records, cannot be reached.
func TestConsume_ShareGroupWithUnreachableBroker(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	var fails atomic.Bool
	var opened []string
	listen := func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		if err != nil {
			return nil, err
		}
		if opened = append(opened, l.Addr().String()); len(opened) == 2 {
			l = failingListener{l, func(key kmsg.Key) bool { return key == kmsg.ShareFetch && fails.Load() }}
		}
		return l, nil
	}
	o := broker.Options{VirtualBrokers: 2, Partitions: 2, Listeners: []broker.Listener{{Listen: listen}}}
	s := shop{t, "--server=" + brokertest.StartWith(t, "", o, "jobs").Addr()}
	s.want(0, "", "produce WHERE --topic jobs --partition 0", s.save("a\n"))
	s.want(0, "", "produce WHERE --topic jobs --partition 1", s.save("b\n"))
	s.want(0, "", "group reset WHERE workers --share --topic jobs --to earliest")
	const consume = "consume WHERE --topic jobs --share-group workers --format %v"
	fails.Store(true)
	// On a very slow machine the timeout can end an earlier step, so only the exit status is certain.
	first := s.want(2, "(--timeout)", consume+" --timeout 4s")
	fails.Store(false)
	if both := first + s.want(0, "", consume); !strings.Contains(both, "a") || !strings.Contains(both, "b") || len(first) > 1 {
		t.Errorf("the first run printed %q, and both printed %q", first, both)
	}
}
