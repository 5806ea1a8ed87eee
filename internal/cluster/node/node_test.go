package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/transport"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// These tests have goroutines and connections. Those of faults are in internal/test/clustersim.

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts the nodes 0 to n-1 on loopback, and waits until they are in sync.
func start(t testing.TB, n int32) []*Node {
	return startWith(t, n, func(o *Options) string {
		o.Store.FS, o.CheckpointBytes, o.LogFileBytes = oncelog.NewMemFS(), 1<<20, 1<<20
		return "data"
	})
}

// startWith is start with a function that changes the options of a node, and returns its directory.
func startWith(t testing.TB, n int32, place func(*Options) string) (nodes []*Node) {
	peers, transports := map[int32]string{}, []*transport.Transport{}
	for i := range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		tr, err := transport.New(transport.Options{Listener: l})
		must(t, err)
		t.Cleanup(func() { _ = tr.Close() })
		peers[i], transports = l.Addr().String(), append(transports, tr)
	}
	for i := range n {
		o := Options{Node: i, Peers: peers, Transport: transports[i],
			Answer: func(_ context.Context, from int32, request []byte) ([]byte, error) {
				if len(request) == 0 {
					return nil, errors.New("nothing was asked")
				}
				return fmt.Append(request, from, i), nil
			}}
		dir := place(&o)
		one, err := Open(dir, o)
		must(t, err)
		t.Cleanup(func() { must(t, one.Close(context.Background())) })
		nodes = append(nodes, one)
	}
	for _, n := range nodes {
		for deadline := time.After(time.Minute); ; {
			changed := n.Changed()
			if n.Status().AllInSync() {
				break
			}
			select {
			case <-changed:
			case <-deadline:
				t.Fatalf("not in sync: %+v", n.Status())
			}
		}
	}
	return nodes
}

// retry repeats something that a slow machine can make fail, by an election.
func retry(t testing.TB, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Error(err)
			return
		}
	}
}

func atLeader(t testing.TB, nodes []*Node, f func(*oncelog.Store) error) {
	retry(t, func() error {
		for _, n := range nodes {
			if r := n.Role(); r != nil && r.Leads {
				return f(r.Store)
			}
		}
		return ErrNoLeader
	})
}

// breakingDialer breaks its first stream in the middle of the records.
type breakingDialer struct {
	protocol.Dialer
	hasDialled bool
}

func (d *breakingDialer) Dial(ctx context.Context, address string) (protocol.Stream, error) {
	s, err := d.Dialer.Dial(ctx, address)
	if err != nil || d.hasDialled {
		return s, err
	}
	d.hasDialled = true
	return struct {
		io.Reader
		io.WriteCloser
	}{io.LimitReader(s, 3<<20), s}, nil
}

func TestNode_WritesWhileLeadMovesAndBackup(t *testing.T) {
	sample.Slow(t)
	ctx, nodes := t.Context(), start(t, 3)
	atLeader(t, nodes, func(s *oncelog.Store) error {
		if err := s.CreateTopic(ctx, "t", oncelog.TopicConfig{}); !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
		return nil
	})
	const writers, each = 4, 25
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 1+i*i*40) }
	var work sync.WaitGroup
	for w := range writers {
		work.Go(func() {
			for i := w * each; i < (w+1)*each; i++ {
				atLeader(t, nodes, func(s *oncelog.Store) error {
					p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
					if err != nil {
						return err
					}
					_, err = p.Send(ctx, "t", oncelog.Message{Value: value(i)})
					return errors.Join(err, p.Close(ctx))
				})
				if i%10 == 0 {
					retry(t, func() error { return nodes[w%3].Transfer(ctx, int32(i%3)) })
				}
			}
		})
	}
	work.Wait()

	d, err := transport.NewDialer(transport.Security{})
	must(t, err)
	var o oncelog.Options
	retry(t, func() error {
		o.FS = oncelog.NewMemFS()
		return Backup(ctx, &breakingDialer{Dialer: d}, nodes[1].o.Peers[1], "backup", o)
	})
	s, err := oncelog.Open("backup", o)
	must(t, err)
	defer s.Close(ctx)
	p, err := s.Find(oncelog.TopicPartition{Topic: "t"})
	must(t, err)
	f, err := p.Read(0, log.ReadOptions{BytesMax: 1 << 28})
	must(t, err)
	defer f.Close()
	seen := map[byte]bool{}
	var records batch.Records
	for b := range f.Batches() {
		for records.Reset(b); records.Next(); {
			v := records.Record().Value
			seen[v[0]] = bytes.Equal(v, value(int(v[0])))
		}
	}
	for i := range byte(writers * each) {
		if !seen[i] {
			t.Errorf("the backup lacks record %d", i)
		}
	}
}

func TestNode_Call(t *testing.T) {
	ctx, nodes := t.Context(), start(t, 2)
	large := make([]byte, 300<<10)
	if got, err := nodes[0].Call(ctx, 1, large); err != nil || !bytes.Equal(got, append(large, "0 1"...)) {
		t.Errorf("a call returns %d bytes, %v", len(got), err)
	}
	if _, err := nodes[0].Call(ctx, 1, nil); err == nil || err.Error() != "nothing was asked" {
		t.Errorf("a call that fails returns %v", err)
	}
	if _, err := nodes[0].Call(ctx, 7, nil); !errors.Is(err, ErrUnknownNode) {
		t.Errorf("a call of no member returns %v", err)
	}
	must(t, nodes[0].Close(ctx))
	if _, err := nodes[0].Call(ctx, 1, nil); !errors.Is(err, ErrClosed) || !errors.Is(nodes[0].Confirm(ctx), ErrClosed) || nodes[0].Err() != nil {
		t.Errorf("a call after Close returns %v", err)
	}
}

// script is a stream with fixed bytes to read.
type script struct {
	io.Reader
	io.Writer
}

func (script) Close() error { return nil }

func TestNode_RefusesBadInput(t *testing.T) {
	n := start(t, 1)[0]
	r, s := receiver{n}, n.Status()
	message := func(kind pb.MessageType, change func(*pb.Message)) *pb.Message {
		m := &pb.Message{Type: &kind, To: &s.Members[0].Replica, From: new(uint64(5)), Term: new(uint64(99))}
		change(m)
		return m
	}
	changed := raftlog.AppendSum([]byte("entry"))
	changed[0]++
	for name, m := range map[string]*pb.Message{
		"proposal":      message(pb.MsgProp, func(*pb.Message) {}),
		"local type":    message(pb.MsgHup, func(*pb.Message) {}),
		"huge term":     message(pb.MsgVote, func(m *pb.Message) { m.Term = new(uint64(1 << 40)) }),
		"short context": message(pb.MsgHeartbeatResp, func(m *pb.Message) { m.Context = []byte{1} }),
		"empty read":    message(pb.MsgReadIndex, func(*pb.Message) {}),
		"no members":    message(pb.MsgSnap, func(*pb.Message) {}),
		"changed entry": message(pb.MsgApp, func(m *pb.Message) { m.Entries = []*pb.Entry{{Data: changed}} }),
		"bad change":    message(pb.MsgApp, func(m *pb.Message) { m.Entries = []*pb.Entry{{Type: pb.EntryConfChange.Enum(), Data: changed}} }),
	} {
		if err := r.Receive(&bufpool.Buffer{B: bytes.Join(protocol.EncodeMessage(s.Founding, m), nil)}); !errors.Is(err, protocol.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	foreign := protocol.EncodeMessage(protocol.Founding{1}, message(pb.MsgHeartbeat, func(*pb.Message) {}))
	if err := r.Receive(&bufpool.Buffer{B: foreign[0]}); !errors.Is(err, errOtherCluster) {
		t.Errorf("a message of another cluster: %v", err)
	}
	frame := func(text string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(text)))) + text }
	for input, want := range map[string]error{
		"\xff\xff\xff\xff":                     protocol.ErrMalformed,
		frame("{}")[:5]:                        io.ErrUnexpectedEOF,
		frame("text"):                          protocol.ErrMalformed,
		frame(`{"kind":"remove","node":0}`):    errOtherCluster,
		frame(`{"kind":"backup"}`) + "\x7fab?": protocol.ErrMalformed,
	} {
		if err := r.Serve(script{strings.NewReader(input), io.Discard}); !errors.Is(err, want) {
			t.Errorf("the stream %q: %v, want %v", input, err, want)
		}
	}
	if must(t, n.Confirm(t.Context())); n.Status().Term != s.Term {
		t.Error("the input has disturbed the node")
	}
}

func TestOpen_InvalidOptions(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"not listed":     func(o *Options) { o.Node = 3 },
		"same address":   func(o *Options) { o.Peers[2] = "a:1" },
		"slow copies":    func(o *Options) { o.CopyBytesPerSecond = 1 },
		"negative space": func(o *Options) { o.FreeBytesMin = -1 },
		"manual":         func(o *Options) { o.Store.Manual = true },
		"durability":     func(o *Options) { o.Store.Durability = oncelog.DurabilityOS },
	} {
		o := Options{Node: 1, Peers: map[int32]string{1: "a:1"}, Transport: new(transport.Transport), Store: oncelog.Options{FS: oncelog.NewMemFS()}}
		change(&o)
		if _, err := Open("data", o); !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
