package clusterchaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/vfs"
)

// embedded is a node in a program of its own. Beside Kafka's clients it serves requests in JSON, with
// the store that Lead gives it.
type embedded struct {
	node *cluster.Node
	term atomic.Pointer[term] // the last one, which may have ended
}

type term struct {
	ctx   context.Context
	store *oncelog.Store
}

// embeddedLine returns the command lines that run this test binary as a node.
func (s *site) embeddedLine(node int, bug string) *exec.Cmd {
	return exec.Command(os.Args[0], fmt.Sprint("-chaos.node=", node), fmt.Sprint("-chaos.port=", *firstPort), "-chaos.dir="+s.dir, "-chaos.bug="+bug)
}

// runEmbedded runs a node until SIGTERM.
func runEmbedded(s *site, node int) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	o := &cluster.Options{Node: int32(node), Peers: map[int32]string{}}
	for _, n := range nodes {
		o.Peers[int32(n)] = address(portProxy, n)
	}
	key, err := os.ReadFile(keyFile(s.dir))
	if err != nil {
		return err
	}
	if o.TLS, err = cluster.SharedKey(key); err != nil {
		return err
	}
	if o.Listener, err = net.Listen("tcp", address(portPeers, node)); err != nil {
		return err
	}
	requests, err := net.Listen("tcp", address(portLibrary, node))
	if err != nil {
		return err
	}
	now, err := followClock(s.clockFile(node))
	if err != nil {
		return err
	}
	fsys := vfs.Tuned(vfs.Machine(), vfs.Tuning{Overlap: os.Getenv("TEST_OVERLAP") == "1"}) // as the program does
	b, err := broker.Start(s.data(node), broker.Options{
		Listeners: []broker.Listener{{Address: address(portClients, node)}, {Address: address(portLogin, node), SASL: []string{broker.MechanismPlain}}},
		Access:    broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:ANONYMOUS"}},
		Store:     oncelog.Options{FS: fsys, Logger: slog.Default(), Now: now, RetentionInterval: time.Second, Compaction: oncelog.CompactionOptions{Interval: time.Second}},
		Cluster:   o, Rack: rack(node),
	})
	if err != nil {
		return err
	}
	e := &embedded{node: b.Node()}
	go func() { // it ends with the process
		for conn, err := requests.Accept(); err == nil; conn, err = requests.Accept() {
			go e.serve(conn)
		}
	}()
	err = e.node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
		e.term.Store(&term{ctx, store})
		<-ctx.Done()
		return ctx.Err()
	})
	if ctx.Err() == nil {
		return err
	}
	return b.Close(context.Background())
}

func (e *embedded) serve(conn net.Conn) {
	defer conn.Close()
	for in, q := json.NewDecoder(conn), (request{}); in.Decode(&q) == nil; {
		offset, err := e.perform(q)
		a := answer{Outcome: unknown, Error: fmt.Sprint(err)}
		if end, ok := errors.AsType[*oncelog.UnexpectedEndError](err); ok {
			a = answer{Outcome: conflict, Offset: end.End}
		} else if err == nil {
			a = answer{Outcome: done, Offset: offset}
		} else if errors.Is(err, oncelog.ErrNotLeader) && !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			a.Outcome = refused
		}
		if json.NewEncoder(conn).Encode(a) != nil {
			return
		}
	}
}

// perform leaves it to the store to refuse a write after the term. Reads follow the rule of Confirm.
func (e *embedded) perform(q request) (offset int64, err error) {
	t, tp := e.term.Load(), oncelog.TopicPartition{Topic: callsTopic, Index: q.Partition}
	if t == nil {
		return 0, oncelog.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	switch q.Verb {
	case verbCommit:
		return 0, t.store.Groups().Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(tp, q.Value)}, oncelog.CommitOptions{})
	case verbAppend, verbAppendIf:
		var o oncelog.AppendOptions
		if q.Verb == verbAppendIf {
			o.Expect = oncelog.ExpectOffset(q.Expect)
		}
		records, err := batchOf(q.Value)
		if err != nil {
			return 0, err
		}
		a, err := t.store.Append(ctx, tp, records, o)
		return a.BaseOffset, err
	}
	if err := errors.Join(e.node.Confirm(t.ctx), t.ctx.Err()); err != nil {
		return 0, err
	}
	if q.Verb == verbFetch {
		list, err := t.store.Groups().Fetch(ctx, nil, group, []oncelog.TopicPartition{tp}, false)
		if err != nil {
			return 0, err
		}
		return list[0].Offset, list[0].Err
	}
	p, err := t.store.Find(tp)
	if err != nil {
		return 0, err
	}
	f, err := p.Offsets()
	return f.HighWatermark, err
}

func askEmbedded(conn net.Conn, q request) (a answer, err error) {
	if err = json.NewEncoder(conn).Encode(q); err == nil {
		err = json.NewDecoder(conn).Decode(&a)
	}
	return a, err
}
