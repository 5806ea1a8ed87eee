package replica

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// askSettled makes the cleaners of all nodes wait for an offset, which stands for that of the other nodes.
func (c *cluster) askSettled(settled *int64) {
	for _, n := range c.nodes {
		n.dir.Settled = func(context.Context, PartitionKey, bool) int64 { return *settled }
		n.reopen()
	}
}

// leadLarge creates a topic with 100 kB in one segment, which all nodes have.
func (c *cluster) leadLarge(cleanup oncelog.TopicConfig) *oncelog.Store {
	s, _ := c.nodes[0].lead()
	cleanup.SegmentBytes, cleanup.TombstoneAge = 256<<10, time.Second
	check(s.CreateTopic(ctx, "t", cleanup))
	c.fill(s, t0, 100)
	for _, n := range c.nodes[1:] {
		n.catchUp()
	}
	return s
}

func (c *cluster) put(s *oncelog.Store, key, value string) {
	must(s.Append(ctx, t0, c.record(key, value, 0), oncelog.AppendOptions{}))
}

// wantMissedOnly copies, and fails if that takes more than a tenth of the partition of leadLarge.
func (n *node) wantMissedOnly(source *node) {
	size := n.counted(source)
	want(size < 10_000, "the copy has %d bytes", size)
	wantEqual(n.store(), source.store())
}

// While a node is away, compaction removes records that it has missed. Among those are the ends of
// transactions that it knows, and tombstones of keys that it has. The leader changes too.
func TestCopy_CompactedWhileAway(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.askSettled(new(int64))
		s := c.leadLarge(compacted)
		p := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
		must(s.Append(ctx, t0, c.sequenced(p, 0, true), oncelog.AppendOptions{TransactionalID: "x"}))
		away, other := c.nodes[1].catchUp(), c.nodes[2]
		must(s.Append(ctx, t0, c.sequenced(p, 1, true), oncelog.AppendOptions{TransactionalID: "x"}))
		must(s.Transactions().End(ctx, "x", p, txn.EndOptions{TV2: true}))
		c.put(s, "k7", "")
		for i := range 20 {
			if c.put(s, "hot", fmt.Sprint(i)); i == 5 {
				other.catchUp()
			} else if i == 10 {
				s, _ = c.nodes[0].reopen().lead()
			}
		}
		c.nodes[0].compact(t0)
		check(away.Close(ctx))
		before := away.mem.KillClone()
		away.open().wantMissedOnly(c.nodes[0])
		epochs := func(n *node) string { return fmt.Sprint(must(owner.Inside(n.store()).Log(t0)).Epochs()) }
		want(epochs(away) == epochs(c.nodes[0]), "the epochs are %s, want %s", epochs(away), epochs(c.nodes[0]))
		other.wantMissedOnly(away) // its log ends inside one of the empty batches
		check(away.powerLoss(nil).Verify(ctx))
		want(len(away.Damaged()) == 0, "%v are damaged", away.Damaged())
		away.compact(t0)
		wantEqual(away.store(), s)

		for op := 0; ; op++ { // a crash during the copy, after which the node continues in either way
			away.use(before.KillClone())
			left := away.open().crashAt(op, rand.New(rand.NewPCG(4, uint64(op))), func() {})
			check(away.copyFrom(c.nodes[0]))
			mem := left()
			if mem == nil {
				return
			}
			away.use(mem)
			if away.open(); op%2 == 0 {
				check(away.copyFrom(c.nodes[0]))
			}
			wantEqual(away.catchUp().store(), s)
		}
	})
}

// The other nodes have removed a tombstone that this one lacks, as after its disk was set back. It must not
// keep the key, whether the source knows what it has removed or has lost that file.
func TestCopy_TombstoneDroppedWhileAway(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		run(t, 2, func(c *cluster) {
			c.askSettled(new(int64(math.MaxInt64)))
			s := c.leadLarge(compacted)
			c.put(s, "k7", "")
			c.put(s, "last", "v")
			c.nodes[0].compact(t0)
			want(len(committed(s, t0)) == 100, "the leader still has the tombstone")
			if forgets {
				c.nodes[0].remove("t-0/oncelog.cleaned")
			}
			check(c.nodes[1].copyFrom(c.nodes[0]))
			wantEqual(c.nodes[1].store(), s)
		})
	}
}

// Tombstones that all nodes had cleaned past are no reason to copy a partition.
func TestCopy_TombstoneDroppedBefore(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.askSettled(new(int64(102)))
		s := c.leadLarge(compacted)
		c.put(s, "k7", "")
		c.put(s, "hot", "v")
		c.nodes[1].catchUp()
		c.put(s, "hot", "w")
		c.put(s, "hot", "x")
		c.nodes[0].compact(t0)
		want(len(committed(s, t0)) == 100, "the leader still has the tombstone")
		c.nodes[1].wantMissedOnly(c.nodes[0])
	})
}

// The log start moves while a node is away, to below or beyond its end, with and without erasure.
func TestCopy_DeletedWhileAway(t *testing.T) {
	for _, cleanup := range []oncelog.TopicConfig{{Cleanup: oncelog.CleanupDelete}, {Cleanup: oncelog.CleanupDelete | oncelog.CleanupCompact}} {
		for _, start := range []int64{1, 100, 102, 103} {
			for _, erased := range []bool{false, true} {
				t.Run(fmt.Sprint(cleanup.Cleanup, "/", start, "/", erased), func(t *testing.T) {
					run(t, 2, func(c *cluster) {
						c.askSettled(new(int64))
						s := c.leadLarge(cleanup)
						c.put(s, "a", "v")
						var b batch.Builder
						b.Reset(nil, batch.Plain)
						b.Add(c.now.UnixMilli(), []byte("b"), []byte("v"))
						b.Add(c.now.UnixMilli(), []byte("c"), []byte("v"))
						must(s.Append(ctx, t0, must(b.Finish()), oncelog.AppendOptions{}))
						must(must(s.Find(t0)).DeleteRecords(ctx, start))
						if erased {
							c.nodes[0].Work(ctx)
						}
						c.nodes[1].wantMissedOnly(c.nodes[0])
						wantEqual(c.nodes[1].powerLoss(nil).store(), s)
					})
				})
			}
		}
	}
}

// A repair must not write the full batches of another node over the empty one that stands for them, and
// over the intact batches after it.
func TestHeal_AfterCompactedCopy(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.askSettled(new(int64))
		s := c.leadLarge(compacted)
		away, uncompacted := c.nodes[1], c.nodes[2]
		size := int64(0)
		eachBatch(must(owner.Inside(s).Log(t0)), func(b batch.Batch) { size += int64(len(b)) })
		for i := range 5 {
			c.put(s, "hot", fmt.Sprint(i))
		}
		uncompacted.catchUp()
		c.nodes[0].compact(t0)
		away.wantMissedOnly(c.nodes[0])
		away.reopen().flip(firstSegment, size+30)
		check(away.Verify(ctx))
		want(len(away.Damaged()) == 1, "the damage is not found")
		after := func() string {
			return string(must(vfs.ReadFile(away.mem, dirName+"/"+firstSegment, 1<<20))[size+batch.HeaderSize:][:70])
		}
		before := after()
		uncompacted.reopen().flip(firstSegment, 5000) // so that it cannot give the whole partition
		check(uncompacted.Verify(ctx))
		wantError(away.healFrom(uncompacted), ErrDamaged)
		want(after() == before, "the repair has overwritten an intact batch")
		check(away.healFrom(c.nodes[0]))
		wantEqual(away.store(), s)
	})
}

// Nodes of release 0.4.0 do not know the request for missed batches. They copy the partition in either role.
func TestCopy_BesideEarlierRelease(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.askSettled(new(int64))
		s := c.leadLarge(compacted)
		c.put(s, "hot", "v")
		c.put(s, "hot", "w")
		c.nodes[0].compact(t0)
		size := 0
		check(from(c.nodes[0], func(p Peer) error {
			_, err := c.nodes[1].Copy(ctx, func(ctx context.Context, request []byte) ([]byte, error) {
				want(request[1] <= 5, "the request has the kind %d", request[1])
				answer, err := p(ctx, request)
				size += len(answer)
				return bytes.Replace(answer, []byte(`,"Missed":true`), nil, 1), err
			})
			return err
		}))
		want(size > 100_000, "the copy has only %d bytes", size)
		wantEqual(c.nodes[1].store(), s)
	})
}
