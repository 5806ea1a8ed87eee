package broker

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestResponseBuffers_RareLargeResponse goes on until the pool has adapted to the usual size.
func TestResponseBuffers_RareLargeResponse(t *testing.T) {
	var buffers responseBuffers
	content, made := make([]byte, 300<<10), 0
	const rounds = 100_000
	for i := range rounds {
		size := 100
		if i%100 == 0 {
			size = len(content)
		}
		b, pool := buffers.get(size)
		if size < len(content) && cap(b.B) > 4*freeBytes {
			t.Fatalf("a small response holds %d bytes", cap(b.B))
		}
		if size == len(content) && b.B[:1][0] == 0 {
			made++
		}
		content[0] = 1
		b.B = append(b.B, content[:size]...)
		pool.Put(b)
	}
	if made > rounds/100/2 { // the race detector makes pools drop a quarter
		t.Errorf("%d of %d large responses got a new buffer", made, rounds/100)
	}
}

// counting is a listener that counts the writes to its connections.
type counting struct {
	net.Listener
	writes atomic.Int64
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func newCounting(t *testing.T) *counting {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &counting{Listener: l}
}

func (l *counting) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return countedConn{c, &l.writes}, err
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// serving starts a broker on a store in a file system, with the topic "orders" of two partitions.
func serving(t *testing.T, dir string, so oncelog.Options, o Options) *Broker {
	t.Helper()
	so.TailBytes, so.JournalBytes = 1<<20, 8<<20
	if so.Direct {
		so.TailBytes, so.JournalBytes = 0, 0
	}
	o.Store = so
	b, err := Start(dir, o)
	if err == nil {
		closeAtCleanup(t, b)
		err = b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 2})
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// closeAtCleanup closes a broker before the directory of its test is removed. The test's context has
// ended by then, and with it Close would return while the store still writes its last files.
func closeAtCleanup(t *testing.T, b *Broker) {
	t.Cleanup(func() { _ = b.Close(context.Background()) }) // some tests damage the store
}

func TestGather_RequestsThatArriveTogether(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		l := newCounting(t)
		p := newPipeline(t, serving(t, "data", oncelog.Options{FS: vfs.NewMem(), Durability: level}, Options{Listener: l}))
		produce, next := produceOrders(zeros(t, batch.Plain, 10)), int64(0)
		// A pause of the machine splits a write, so one good round is enough.
		until(t, "20 responses leave in two writes at level "+level.String(), func() bool {
			before := l.writes.Load()
			p.post(slices.Repeat([]kmsg.Request{produce}, 20)...)
			for range 20 {
				if got := responseTo[*kmsg.ProduceResponse](p, produce).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != next {
					t.Fatalf("got %+v, want offset %d", got, next)
				}
				next++
			}
			return l.writes.Load()-before <= 2
		})
	}
}

func TestGather_NotForALargeRequest(t *testing.T) {
	for size, want := range map[int]bool{255 << 10: true, 256 << 10: false} {
		request := framed(produceOrders(zeros(t, batch.Plain, size)))
		if got := beginsWithAppend(bufio.NewReader(bytes.NewReader(request)), len(request)); got != want {
			t.Errorf("a request of %d bytes: got %t", len(request), got)
		}
	}
}

// TestGather_NoResponseStays: a response leaves whatever follows its request.
func TestGather_NoResponseStays(t *testing.T) {
	var hangs atomic.Bool
	released := make(chan struct{})
	defer close(released)
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "orders-1") && hangs.Load() {
			<-released
		}
		return nil
	}})
	b := serving(t, "data", oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS, Direct: true}, Options{})
	hangs.Store(true)
	for _, size := range []int{10, 3 * readBytes} {
		noResponseStays(t, b, zeros(t, batch.Plain, size))
	}
}

func noResponseStays(t *testing.T, b *Broker, one batch.Batch) {
	first, silent, stuck := produceOrders(one), produceOrders(one), produceOrders(one, one)
	silent.Acks = 0
	for name, second := range map[string][]byte{
		"no response": framed(silent),
		"a half":      framed(first)[:20],
		"rubbish":     {0, 0, 0, 4, 0, 0, 0, 9},
		"a long poll": framed(fetchOrders(1, 1<<50)),
		"a hung disk": framed(stuck),
	} {
		p := newPipeline(t, b)
		if _, err := p.Write(append(framed(first), second...)); err != nil {
			t.Fatal(err)
		}
		if _, err := p.receive(first); err != nil {
			t.Errorf("before %s: %v", name, err)
		}
	}
}

// TestGather_SocketIsFull checks that small responses arrive whole and in order if the socket takes only a part of them.
func TestGather_SocketIsFull(t *testing.T) {
	const requests = 5000
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		b := serving(t, "data", oncelog.Options{FS: vfs.NewMem(), Durability: level}, Options{})
		p, c := withWriter(t, b)
		if err := c.net.(*net.TCPConn).SetWriteBuffer(4 << 10); err != nil {
			t.Fatal(err)
		}
		produce := produceOrders(zeros(t, batch.Plain, 10))
		var frames []byte
		for range requests {
			frames = append(frames, framed(produce)...)
		}
		sent := make(chan error, 1)
		go func() {
			_, err := p.Write(frames)
			sent <- err
		}()
		until(t, "a write waits for the client", func() bool {
			return c.sending.age(time.Now()) > 50*time.Millisecond || endOfOrders(t, b) == requests
		})
		for offset := range int64(requests) {
			got := responseTo[*kmsg.ProduceResponse](p, produce).Topics[0].Partitions[0]
			if got.ErrorCode != 0 || got.BaseOffset != offset {
				t.Fatalf("%v: got %+v, want offset %d", level, got, offset)
			}
		}
		if err := <-sent; err != nil {
			t.Fatal(err)
		}
	}
}

// recordingConn keeps what is written to it.
type recordingConn struct {
	net.Conn
	got    []byte
	writes int
	err    error
}

func (r *recordingConn) Write(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	r.got, r.writes = append(r.got, p...), r.writes+1
	return len(p), nil
}

// TestJoiningConn_HoldsNothingBack writes at least as much as was announced, in records of many sizes.
func TestJoiningConn_HoldsNothingBack(t *testing.T) {
	const bufferBytes = 64
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		announced, more, recordBytes := random.IntN(300), random.IntN(4), 1+random.IntN(100)
		want := make([]byte, announced+more)
		for i := range want {
			want[i] = byte(random.Uint32())
		}
		socket := &recordingConn{}
		j := &joiningConn{Conn: socket}
		j.expect(announced, make([]byte, bufferBytes))
		for record := range slices.Chunk(want, recordBytes) {
			if n, err := j.Write(record); n != len(record) || err != nil {
				t.Fatalf("wrote %d of %d bytes: %v", n, len(record), err)
			}
		}
		if !bytes.Equal(socket.got, want) || socket.writes > announced/bufferBytes+1+more {
			t.Fatalf("%d+%d bytes in records of %d arrived as %d bytes in %d writes", announced, more, recordBytes, len(socket.got), socket.writes)
		}
	}
}

func TestJoiningConn_ReportsFailure(t *testing.T) {
	j := &joiningConn{Conn: &recordingConn{err: io.ErrClosedPipe}}
	j.expect(10, make([]byte, 64))
	if _, err := j.Write(make([]byte, 12)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of the socket", err)
	}
}
