package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/test/ledger"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestLead_Ledger runs the workload of package ledger on three nodes. By turns the lead is transferred, and the leader
// loses its power while it has commits that no other node has. Each new leader checks the promises of all earlier ones.
func TestLead_Ledger(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	c := &ledgerCluster{t: t, counts: map[string]int{}}
	defer c.leads.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var listeners []net.Listener
	c.peers, listeners = freeAddresses(3)
	for i, l := range listeners {
		c.start(ctx, int32(i), oncelog.NewMemFS(), l)
	}
	for change := range sample.Size(24, 4) {
		leader := c.awaitWork()
		if change%3 == 2 {
			until(t, "the lead has moved", func() bool { return c.leader.Load() != leader || c.nodes[leader].Transfer(ctx, (leader+1)%3) == nil })
		} else {
			c.cutPower(ctx, leader)
		}
	}
	c.awaitWork()
	c.mustFinish.Store(true)
	until(t, "the ledger is finished", func() bool { return c.isFinished.Load() || t.Failed() })
	c.mu.Lock()
	defer c.mu.Unlock()
	t.Log(c.counts)
}

// ledgerCluster has three nodes, each of which runs the ledger while it leads.
type ledgerCluster struct {
	t     *testing.T
	peers map[int32]string
	nodes [3]*cluster.Node
	disks [3]*oncelog.MemFS
	leads sync.WaitGroup

	leader                 atomic.Int32 // the last one that has checked the ledger
	isCut                  atomic.Bool  // no node receives anything
	mustFinish, isFinished atomic.Bool

	mu       sync.Mutex // guards the rest
	promises []ledger.Promise
	counts   map[string]int
}

func (c *ledgerCluster) start(ctx context.Context, i int32, disk *oncelog.MemFS, l net.Listener) {
	o := cluster.Options{Node: i, Peers: c.peers, Listener: lossyListener{l, &c.isCut}}
	o.Store = oncelog.Options{FS: disk, Logger: slog.New(slog.DiscardHandler)}
	o.Store.Compaction.MapBytes = 1 << 20
	node := must(cluster.Open("data", o))
	c.nodes[i] = node
	c.disks[i] = disk
	c.leads.Go(func() {
		defer node.Close(wait.Spent()) // Its files are no longer needed.
		err := node.Lead(ctx, func(ctx context.Context, s *oncelog.Store) error { return c.lead(ctx, i, s) })
		if err != nil && ctx.Err() == nil && !errors.Is(err, cluster.ErrClosed) {
			c.t.Errorf("the leader %d: %v", i, err)
		}
	})
}

// lead runs the ledger for one term. Lead ignores its error if the term has ended.
func (c *ledgerCluster) lead(ctx context.Context, node int32, s *oncelog.Store) error {
	if err := ledger.Create(ctx, s, 1); err != nil {
		return err
	}
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	bank, err := ledger.Open(ctx, s, c.promised(), ledgerTerm{c, stop})
	if err != nil {
		return err
	}
	defer bank.Close()
	c.leader.Store(node)
	for running.Err() == nil && !c.mustFinish.Load() {
		bank.Run(running, ledger.Load{Callers: 16, Workers: 4, Clerks: 4, Steps: 30})
	}
	if err := context.Cause(running); err != nil {
		return err
	}
	if err := bank.Finish(ctx, c.promised); err != nil {
		return err
	}
	c.isFinished.Store(true)
	return nil
}

// awaitWork waits until all nodes are in sync and the leader has committed for a while, and returns that leader.
func (c *ledgerCluster) awaitWork() int32 {
	until(c.t, "all are in sync", func() bool { return c.t.Failed() || c.nodes[c.leader.Load()].Status().AllInSync() })
	goal := len(c.promised()) + 500 + rand.IntN(1000)
	until(c.t, "the ledger works", func() bool { return c.t.Failed() || len(c.promised()) >= goal })
	if c.t.Failed() {
		c.t.FailNow()
	}
	return c.leader.Load()
}

// cutPower lets the leader work alone for a moment, and then starts it again with what a power loss has left.
func (c *ledgerCluster) cutPower(ctx context.Context, leader int32) {
	c.isCut.Store(true)
	time.Sleep(30 * time.Millisecond)
	_ = c.nodes[leader].Close(wait.Spent()) // It reaches no other node.
	disk := c.disks[leader].CrashClone(oncelog.CrashOptions{Rand: rand.New(rand.NewPCG(rand.Uint64(), 0)), Tear: true})
	c.isCut.Store(false)
	// The others elect a leader first, so that the commits of the old one are lost.
	until(c.t, "another node leads", func() bool { return c.t.Failed() || c.leader.Load() != leader })
	c.start(ctx, leader, disk, must(net.Listen("tcp", c.peers[leader])))
}

func (c *ledgerCluster) promised() []ledger.Promise {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.promises)
}

// ledgerTerm is the ledger.Observer of one term.
type ledgerTerm struct {
	*ledgerCluster
	stop context.CancelCauseFunc
}

func (l ledgerTerm) Note(p ledger.Promise) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.promises = append(l.promises, p)
}

func (l ledgerTerm) Count(what string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[what] += n
}

func (l ledgerTerm) Failed(who string, err error) {
	if errors.Is(err, ledger.ErrBroken) {
		l.t.Errorf("%s: %v", who, err)
	}
	l.stop(errors.Join(errors.New(who), err))
}

// lossyListener accepts connections that break instead of delivering anything while isCut is set.
type lossyListener struct {
	net.Listener
	isCut *atomic.Bool
}

func (l lossyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return lossyConn{conn, l.isCut}, nil
}

type lossyConn struct {
	net.Conn
	isCut *atomic.Bool
}

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.isCut.Load() {
		return 0, errors.Join(errors.New("the network is cut"), c.Close())
	}
	return n, err
}
