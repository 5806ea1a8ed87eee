package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func open(t *testing.T, o cluster.Options) *cluster.Node {
	if o.Store.FS == nil {
		o.Store.FS = oncelog.NewMemFS()
	}
	node := must(cluster.Open("data", o))
	t.Cleanup(func() {
		if err := node.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return node
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it is still not true that %s", what)
		}
	}
}

// openShop returns three nodes that are in sync, and have these orders.
func openShop(t *testing.T, orders ...string) []*cluster.Node {
	disks := []oncelog.FS{shop(t.Context(), orders...), nil, nil}
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: listeners[i], Store: oncelog.Options{FS: disks[i]}}))
	}
	until(t, "all are in sync", func() bool { return nodes[0].Status().AllInSync() && nodes[0].Status().Tolerates == 1 })
	return nodes
}

// billingByHand is billing with one transaction for each order.
func billingByHand(ctx context.Context, store *oncelog.Store) error {
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"})
	if err != nil {
		return err
	}
	defer producer.Close(context.WithoutCancel(ctx))
	orders, err := store.NewReader(oncelog.ReaderOptions{Topic: "orders", Group: "billing"})
	if err != nil {
		return err
	}
	defer orders.Close()

	for {
		some, err := orders.Poll(ctx, 1)
		if err != nil {
			return err
		}
		err = producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for _, order := range some {
				if _, err := tx.Send(ctx, "bills", oncelog.Message{Key: order.Key, Value: order.Value}); err != nil {
					return err
				}
			}
			return tx.SendOffsets(ctx, "billing", orders.Offsets()...)
		})
		if err != nil {
			return err
		}
	}
}

// TestLead_ExactlyOnce: the lead moves and a leader stops while the pipeline runs, over TLS.
func TestLead_ExactlyOnce(t *testing.T) {
	t.Parallel()
	var orders []string
	for i := range 300 {
		orders = append(orders, strconv.Itoa(i))
	}
	disks, key := []oncelog.FS{nil, shop(t.Context(), orders...), nil}, must(cluster.SharedKey(must(cluster.NewKey())))
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: listeners[i], TLS: key, Store: oncelog.Options{FS: disks[i]}}))
	}
	until(t, "all are in sync", func() bool { return nodes[0].Status().AllInSync() && nodes[0].Status().Tolerates == 1 })
	ended := make(chan error, 3)
	for _, node := range nodes {
		go func() { ended <- node.Lead(t.Context(), billingByHand) }()
	}
	until(t, "the lead has moved", func() bool { return nodes[0].Transfer(t.Context(), 2) == nil })
	if err := nodes[2].Close(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, cluster.ErrClosed) {
		t.Errorf("Lead of the closed node returns %v", err)
	}
	bills := make(chan []string, 2)
	for _, node := range nodes[:2] {
		go node.Follow(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
			if err := store.CreateTopic(ctx, "own", oncelog.TopicConfig{}); !errors.Is(err, oncelog.ErrNotLeader) && ctx.Err() == nil {
				t.Errorf("a follower makes a topic: %v", err)
			}
			for _, err := range []error{store.EnsureTopic(ctx, "own", oncelog.TopicConfig{}), store.LoadOnceIDs(ctx, "orders")} {
				if !errors.Is(err, oncelog.ErrNotLeader) && ctx.Err() == nil {
					t.Errorf("a call that needs the leader returns %v", err)
				}
			}
			if err := store.EnsureTopic(ctx, "orders", oncelog.TopicConfig{}); err != nil && ctx.Err() == nil {
				t.Errorf("a follower refuses a topic that exists: %v", err)
			}
			values, err := read(ctx, store, "bills", len(orders))
			if err == nil {
				bills <- values
			}
			return err
		})
	}
	select {
	case got := <-bills:
		if !slices.Equal(got, orders) {
			t.Errorf("the bills are %v", got)
		}
	case err := <-ended:
		t.Errorf("the pipeline ends: %v", err)
	}
}

func TestLead_Returns(t *testing.T) {
	t.Parallel()
	peers, listeners := freeAddresses(1)
	node, own := open(t, cluster.Options{Peers: peers, Listener: listeners[0]}), errors.New("own")
	for _, want := range []error{nil, own} {
		if err := node.Lead(t.Context(), func(context.Context, *oncelog.Store) error { return want }); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := node.Follow(ctx, nil); !errors.Is(err, context.DeadlineExceeded) || node.Err() != nil {
		t.Errorf("got %v and %v, want the error of the context and nil", err, node.Err())
	}
}

type lines struct {
	sync.Mutex
	bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Buffer.Write(b)
}

func (l *lines) has(part string) bool {
	l.Lock()
	defer l.Unlock()
	return strings.Contains(l.String(), part)
}

// TestOpen_Strangers: a node with another key, and one of another cluster, get a line in the log.
func TestOpen_Strangers(t *testing.T) {
	t.Parallel()
	var log lines
	key, disk := must(cluster.SharedKey(must(cluster.NewKey()))), oncelog.NewMemFS()
	peers, listeners := freeAddresses(3)
	nothing := func(context.Context, *oncelog.Store) error { return nil }
	ours := open(t, cluster.Options{Peers: map[int32]string{0: peers[0]}, Listener: listeners[0], TLS: key, Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}})
	check(ours.Lead(t.Context(), nothing))

	open(t, cluster.Options{Node: 1, Peers: map[int32]string{0: peers[0], 1: peers[1]}, Listener: listeners[1], TLS: must(cluster.SharedKey(must(cluster.NewKey())))})
	until(t, "the wrong key is logged", func() bool { return log.has("same key") })

	theirs := open(t, cluster.Options{Node: 2, Peers: map[int32]string{2: peers[2]}, Listener: listeners[2], TLS: key, Store: oncelog.Options{FS: disk}})
	check(theirs.Lead(t.Context(), nothing))
	check(theirs.Add(t.Context(), 0, peers[0]))
	until(t, "the other cluster is logged", func() bool { return log.has("another cluster") })
	if s := ours.Status(); s.Leader != 0 || len(s.Members) != 1 || ours.Err() != nil {
		t.Errorf("the node is disturbed: %+v, %v", s, ours.Err())
	}
}

func TestOpen_WrongOptions(t *testing.T) {
	for want, change := range map[string]func(*cluster.Options){
		"not in the list":    func(o *cluster.Options) { o.Node = 5 },
		"want host:port":     func(o *cluster.Options) { o.Peers[1] = "127.0.0.1" },
		"same address":       func(o *cluster.Options) { o.Peers[1] = o.Peers[0] },
		"durability os":      func(o *cluster.Options) { o.Store.Durability = oncelog.DurabilityOS },
		"want http://":       func(o *cluster.Options) { o.URL = "http://0.0.0.0:80" },
		"has a user":         func(o *cluster.Options) { o.URL = "http://me:secret@a.example" },
		"want at most 1024":  func(o *cluster.Options) { o.URL = "http://" + strings.Repeat("a", 1024) },
		"CopyBytesPerSecond": func(o *cluster.Options) { o.CopyBytesPerSecond = 1 },
	} {
		peers, listeners := freeAddresses(1)
		o := cluster.Options{Peers: peers, Listener: listeners[0], Store: oncelog.Options{FS: oncelog.NewMemFS()}}
		change(&o)
		if _, err := cluster.Open("data", o); !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if listeners[0].Close() == nil {
			t.Errorf("%s: the listener was left open", want)
		}
	}
}
