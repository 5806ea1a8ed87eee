package costs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// patience ends the waits for a cluster that does not work.
const patience = 2 * time.Minute

// A clusterOperation runs on three nodes. Its counts are the sums of all nodes.
type clusterOperation struct {
	name string
	needs
	run func(c *trio) counts
}

// catchingUp is the noise of nodes that catch up. How many entries share a write depends on the time, and each round
// leaves a longer Raft log to read.
var catchingUp = counts{flushes: 12, read: 1 << 20, written: 64 << 10}

var clusterOperations = []clusterOperation{
	{name: "three nodes: an append", run: func(c *trio) counts { return c.count(c.appendOne) }},
	{name: "three nodes: a commit", run: func(c *trio) counts { return c.count(c.commit) }},
	{name: "three nodes: a restart of a follower", needs: needs{touches: everything, noise: catchingUp}, run: func(c *trio) counts {
		follower := c.nodes[(c.leader+1)%3]
		return c.count(func() {
			check(follower.Close(ctx))
			defer c.open(follower)
			c.appendOne()
		})
	}},
	{name: "three nodes: a change of leader", needs: needs{touches: everything, noise: catchingUp}, run: func(c *trio) counts {
		return c.count(func() {
			check(c.nodes[c.leader].Transfer(ctx, (c.leader+1)%3))
			c.term++
		})
	}},
	{name: "three nodes: deleting a bulk topic", needs: needs{why: bulkSize + " The counts are whole megabytes."}, run: func(c *trio) counts {
		c.topics++
		topic := fmt.Sprint("bulk-", c.topics)
		check(c.store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
		appendBulk(&c.client, topic, c.size/10)
		c.settle()
		cost := c.count(func() { check(c.store.DeleteTopic(ctx, topic)) })
		// The nodes remove the files in the background, so only large amounts are free of noise.
		cost[calls], cost[flushes] = unknown, unknown
		cost[read] -= cost[read] % 1e6
		cost[written] -= cost[written] % 1e6
		return cost
	}},
}

// rounds is how often an operation runs on three nodes. Timers and elections only add work, so the least counts.
const rounds = 6

// measure returns the least cost of an operation in several rounds.
func (c *trio) measure(o clusterOperation) counts {
	var runs []counts
	var disturbance error
	for end := time.Now().Add(patience); len(runs) < rounds; {
		if time.Now().After(end) {
			panic(fmt.Errorf("only %d rounds have succeeded, and the last error was: %v", len(runs), disturbance))
		}
		c.settle()
		err := catch(func() { runs = append(runs, o.run(c)) })
		if !isDisturbance(err) {
			check(err)
			continue
		}
		disturbance = err
		c.transactions = nil // Its transaction may be ongoing.
	}
	return pick(runs, 0)
}

// isDisturbance reports whether an error can be that of a cluster on a busy machine, whose nodes hold an election or
// fall behind.
func isDisturbance(err error) bool {
	kinds := []error{oncelog.ErrNotLeader, oncelog.ErrOutcomeUnknown, oncelog.ErrClosed, cluster.ErrNoLeader, cluster.ErrRefused, cluster.ErrUnreachable}
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// trio is a cluster of three nodes. They use real sockets, which would stop the clock of a bubble, so it runs in real time.
type trio struct {
	client // of the leader
	nodes  [3]*member
	peers  map[int32]string
	leader int32
	term   int32 // that the operations have led to
	size   int   // of the sample
	topics int   // that the operations have created
}

// timedFiles are the files that a node writes whenever it pauses, so that their counts depend on the time.
var timedFiles = []string{filepath.Join(dir, "oncelog.node"), filepath.Join(dir, "oncelog.raft", "end")}

// member is a node with its disk and its address, which outlive a restart.
type member struct {
	*cluster.Node
	id     int32
	disk   *disk
	socket net.Listener
}

// start forms a cluster from the store of a sample.
func (c *trio) start(p *sample) {
	c.size = p.size
	c.peers = map[int32]string{}
	for i := range int32(3) {
		files := oncelog.NewMemFS()
		if i == 0 {
			files = p.files.KillClone()
		}
		m := &member{id: i, disk: &disk{MemFS: files, ignored: timedFiles}, socket: must(net.Listen("tcp", "127.0.0.1:0"))}
		c.nodes[i], c.peers[i] = m, m.socket.Addr().String()
	}
	for _, m := range c.nodes {
		c.open(m)
	}
}

func (c *trio) open(m *member) {
	o := storeOptions(m.disk)
	o.CheckpointInterval = time.Hour
	l := must(borrow(m.socket))
	m.Node = must(cluster.Open(dir, cluster.Options{Node: m.id, Peers: c.peers, Store: o, Listener: l}))
}

// borrow returns a second listener for a socket. A node closes only that one, so no other program can take its port
// during a restart.
func borrow(socket net.Listener) (net.Listener, error) {
	f, err := socket.(*net.TCPListener).File()
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return net.FileListener(f)
}

func (c *trio) close() (err error) {
	for _, m := range c.nodes {
		if m != nil && m.Node != nil {
			err = errors.Join(err, m.Close(ctx))
		}
		if m != nil {
			err = errors.Join(err, m.socket.Close())
		}
	}
	return err
}

// settle waits until all nodes are in sync and have applied every entry, and gives the client the leader's store.
func (c *trio) settle() {
	for end := time.Now().Add(patience); !c.trySettle(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			panic(fmt.Errorf("the cluster does not get in sync: %+v", c.nodes[0].Status()))
		}
	}
}

func (c *trio) trySettle() bool {
	second, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	want := c.nodes[0].Status()
	for _, m := range c.nodes {
		s := m.Status()
		agrees := s.Leader >= 0 && s.Leader == want.Leader && s.Term == want.Term && s.Term >= c.term
		if !agrees || !s.AllInSync() || m.Confirm(second) != nil {
			return false
		}
	}
	store, err := leadingStore(second, c.nodes[want.Leader].Node)
	if err != nil {
		return false
	}
	c.leader, c.term = want.Leader, want.Term
	if store != c.store {
		c.client = client{store: store}
	}
	return true
}

// count counts what f does, until all nodes have applied it.
func (c *trio) count(f func()) counts {
	before := c.total()
	f()
	c.settle()
	cost := c.total().minus(before)
	cost[fetches], cost[reads], cost[allocs], cost[allocated] = unknown, unknown, unknown, unknown
	cost[statements], cost[wakeups], cost[micros] = unknown, unknown, unknown
	return cost
}

func (c *trio) total() (sum counts) {
	for _, m := range c.nodes {
		m.disk.addTo(&sum)
	}
	return sum
}
