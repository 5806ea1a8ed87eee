package raftstore

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/log"
)

// list is a state machine that keeps the commands.
type list struct {
	mu       sync.Mutex
	commands []string
}

func (l *list) Apply(e *raft.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commands = append(l.commands, string(e.Data))
	return nil
}

func (l *list) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.commands)
}

func (l *list) Snapshot() (raft.FSMSnapshot, error) { return listSnapshot(l.all()), nil }

func (l *list) Restore(r io.ReadCloser) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.NewDecoder(r).Decode(&l.commands)
}

type listSnapshot []string

func (s listSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return err
	}
	return sink.Close()
}

func (listSnapshot) Release() {}

// node is a member of a cluster whose messages stay in memory.
type node struct {
	*raft.Raft
	store     *Store
	transport *raft.InmemTransport
	state     list
}

type cluster []*node

func startCluster(t *testing.T) (c cluster) {
	var members raft.Configuration
	for i := range 3 {
		store, err := Open(t.TempDir(), log.Options{})
		succeed(t, err)
		address, transport := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("node-", i)))
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: address})
		c = append(c, &node{store: store, transport: transport})
	}
	c.connect()
	for i, n := range c {
		config := raft.DefaultConfig()
		config.LocalID = members.Servers[i].ID
		config.Logger = hclog.NewNullLogger()
		config.TrailingLogs = 2
		var err error
		n.Raft, err = raft.NewRaft(config, &n.state, n.store, raft.NewInmemStore(), raft.NewInmemSnapshotStore(), n.transport)
		succeed(t, err)
		t.Cleanup(func() {
			succeed(t, n.Shutdown().Error())
			succeed(t, n.store.Close())
			time.Sleep(time.Minute) // Raft's remaining goroutines end with their timeouts.
		})
	}
	succeed(t, c[0].BootstrapCluster(members).Error())
	return c
}

func (c cluster) connect() {
	for _, from := range c {
		for _, to := range c {
			from.transport.Connect(to.transport.LocalAddr(), to.transport)
		}
	}
}

func (c cluster) isolate(n *node) {
	n.transport.DisconnectAll()
	for _, other := range c {
		other.transport.Disconnect(n.transport.LocalAddr())
	}
}

// leader lets the cluster settle, and returns its leader.
func (c cluster) leader(t *testing.T) *node {
	time.Sleep(time.Minute)
	i := slices.IndexFunc(c, func(n *node) bool { return n.State() == raft.Leader })
	if i < 0 {
		t.Fatal("the cluster has no leader")
	}
	return c[i]
}

// An isolated leader has entries that are never committed. Raft replaces them with entries or with a snapshot.
func TestRaft_FormerLeaderCatchesUp(t *testing.T) {
	for _, withSnapshot := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			var want []string
			commit := func() {
				leader := c.leader(t)
				for range 20 {
					want = append(want, fmt.Sprint(len(want)))
					succeed(t, leader.Apply([]byte(want[len(want)-1]), 0).Error())
				}
			}
			commit()
			former := c.leader(t)
			c.isolate(former)
			if former.Apply([]byte("never committed"), 0).Error() == nil {
				t.Fatal("an isolated leader has committed an entry")
			}
			commit()
			if withSnapshot {
				for _, n := range c {
					if n != former {
						succeed(t, n.Snapshot().Error())
					}
				}
			}
			c.connect()
			commit()
			c.leader(t)
			for i, n := range c {
				if got := n.state.all(); !slices.Equal(got, want) {
					t.Errorf("node %d has %q, want %q", i, got, want)
				}
			}
			if first, _ := former.store.bounds(); (first > 1) != withSnapshot {
				t.Errorf("the former leader's log begins at %d", first)
			}
		})
	}
}
