package replica

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log"
)

var tieredTopic = oncelog.TopicConfig{Tiered: true, LocalRetentionBytes: 1, Cleanup: oncelog.CleanupDelete}

// tieredCluster has members with one bucket. Each ends its segments at other offsets.
type tieredCluster struct {
	*cluster
	bucket *membucket.Bucket
}

func runTiered(t *testing.T, n int, do func(*tieredCluster)) {
	t.Helper()
	run(t, 0, func(plain *cluster) {
		c := &tieredCluster{plain, membucket.New()}
		c.bucket.SetClock(func() time.Time { return c.now })
		for range n {
			c.addTiered().join()
		}
		do(c)
	})
}

func (c *tieredCluster) addTiered() *node {
	return c.add(oncelog.Options{SegmentBytes: int64(4500 + 3300*len(c.nodes)),
		Tier: oncelog.TierOptions{Bucket: c.bucket.Handle(), DeleteDelay: time.Second, RestorePointInterval: -1}})
}

// leadTiered lets the first node upload and release 40 of 41 records.
func (c *tieredCluster) leadTiered() (*oncelog.Store, *term) {
	s, q := c.nodes[0].lead()
	check(s.CreateTopic(ctx, "t", tieredTopic))
	c.fill(s, t0, 41)
	check(s.SyncTier(ctx))
	want(tierOf(s).LocalStart == 40, "the leader has %+v", tierOf(s))
	return s, q
}

func (c *tieredCluster) objects() []string {
	return slices.DeleteFunc(c.bucket.Names(), func(name string) bool { _, ok := tier.ParseObject(name); return !ok })
}

// settle lets a store delete what is due.
func (c *tieredCluster) settle(s *oncelog.Store) {
	for range 3 {
		check(s.SyncTier(ctx))
		c.now = c.now.Add(2 * time.Second)
	}
}

func tierOf(s *oncelog.Store) oncelog.PartitionTier { return must(s.Find(t0)).Tier() }

// wholeLog returns the log start and all batches, with their epochs.
func wholeLog(s *oncelog.Store) (start int64, all []byte) {
	p := must(s.Find(t0))
	f := must(p.Offsets())
	for offset := f.LogStart; offset < f.HighWatermark; {
		read := must(p.Read(offset, log.ReadOptions{}))
		for b := range read.Batches() {
			want(b.BaseOffset() == offset && must(p.EpochFor(offset)) == b.LeaderEpoch(), "offset %d has the batch %+v", offset, b.Header())
			all, offset = append(all, b...), b.NextOffset()
		}
		read.Close()
	}
	return f.LogStart, all
}

func wantHistory(s *oncelog.Store, start int64, records int) {
	got, all := wholeLog(s)
	count := bytes.Count(all, []byte(strings.Repeat(" ", 990)))
	want(got == start && count == records, "the log has %d records from %d on, want %d from %d on", count, got, records, start)
}

func TestTier_FollowerRemovesWhatLeaderReleased(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		s, _ := c.leadTiered()
		n := c.nodes[1].catchUp()
		n.Work(ctx)
		counts := n.options.Tier.Bucket.(*membucket.Bucket).Counts()
		want(tierOf(n.store()).LocalStart == 35 && counts.Gets > 0 && counts.Puts+counts.Deletes == 0, "the follower has %+v after the requests %+v", tierOf(n.store()), counts)
		wantHistory(n.powerLoss(nil).store(), 0, 41)
		check(n.catchUp().Verify(ctx))
		want(len(n.Damaged()) == 0, "%v count as damaged", n.Damaged())

		check(s.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{TierDeleteOnDisable: true})))
		c.settle(s)
		wantHistory(n.catchUp().store(), 40, 1)
		want(len(c.objects()) == 0, "the bucket has %q", c.objects())
	})
}

func TestTier_NewLeaderContinuesInsideItsSegment(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		old, q := c.leadTiered()
		id := old.Metrics().Tier.Store
		c.fill(old, t0, 8)
		q.left = 0 // it uploads, and cannot record that
		want(old.SyncTier(ctx) != nil && len(c.objects()) > 20, "the deposed leader has left %q", c.objects())

		s, _ := c.nodes[1].lead()
		c.fill(s, t0, 20)
		c.settle(s)
		m := s.Metrics().Tier
		want(tierOf(s).LocalStart == 63 && m.Store == id && m.OtherStores == 0 && len(c.objects()) == 2*m.Segments, "%+v, %+v, %q", tierOf(s), m, c.objects())
		wantHistory(s, 0, 69)
		wantHistory(c.nodes[0].reopen().catchUp().store(), 0, 69)
	})
}

// The former leader has not noticed its end, and all that the new one has uploaded looks like old orphans to it.
func TestTier_DeposedLeaderDeletesNothing(t *testing.T) {
	for _, sees := range []bool{true, false} { // the claim of the new leader
		runTiered(t, 2, func(c *tieredCluster) {
			old, q := c.leadTiered()
			check(old.SyncTier(ctx))
			claim := must(tier.Claims(ctx, c.bucket))[0].Name()
			content, _ := c.bucket.Content(claim)
			q.ended = true
			s, _ := c.nodes[1].lead()
			c.fill(s, t0, 20)
			c.settle(s)
			if !sees {
				c.bucket.Remove(must(tier.Claims(ctx, c.bucket))[0].Name())
				c.bucket.Set(claim, content)
			}
			before := c.bucket.Names()
			wantError(old.SyncTier(ctx), oncelog.ErrNotLeader)
			want(slices.Equal(before, c.bucket.Names()), "the bucket had %q, and has %q", before, c.bucket.Names())
		})
	}
}

func TestTier_NewNodeCopiesOnlyLocalSegments(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		c.nodes[0].lead()
		c.nodes[0].reopen()
		s, _ := c.nodes[0].lead()
		check(s.CreateTopic(ctx, "t", tieredTopic))
		c.fill(s, t0, 2)
		lagging := c.nodes[1].catchUp()
		c.fill(s, t0, 199)
		check(s.SyncTier(ctx))
		for _, n := range []*node{c.addTiered().join(), lagging} {
			size := n.counted(c.nodes[0])
			want(size < 40_000 && len(n.Damaged()) == 0, "the copy of 200 kB, mostly in the bucket, has %d bytes; damaged: %v", size, n.Damaged())
			wantHistory(n.powerLoss(nil).store(), 0, 201)
		}
		c.nodes[0].stop()
		s, _ = c.nodes[2].lead()
		c.fill(s, t0, 30)
		c.settle(s)
		wantHistory(s, 0, 231)
		want(tierOf(s).LocalStart > 220, "the new node has %+v", tierOf(s))
	})
}

func TestTier_HealsLocalSegments(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		s, _ := c.leadTiered()
		c.fill(s, t0, 20)
		n := c.nodes[1].catchUp()
		n.Work(ctx)
		n.stop()
		n.flip(fmt.Sprintf("t-0/%020d.log", 42), 500)
		check(n.open().Verify(ctx))
		check(n.healFrom(c.nodes[0]))
		want(tierOf(n.store()).LocalStart == 35, "a patch would have been enough: %+v", tierOf(n.store()))
		wantHistory(n.store(), 0, 61)

		// It loses segments that were not uploaded, and notices that as the leader.
		n.stop()
		for _, base := range []int{35, 42} {
			check(n.mem.Remove(fmt.Sprintf("%s/t-0/%020d.log", dirName, base)))
		}
		c.nodes[0].reopen()
		s, _ = n.open().lead()
		wantError(s.SyncTier(ctx), oncelog.ErrCorrupt)
		check(n.RecordDamage(ctx))
		c.nodes[0].catchUp()
		check(n.reopen().catchUp().healFrom(c.nodes[0]))
		wantHistory(n.store(), 0, 61)
	})
}

func TestTier_NeedsFeatureLevel(t *testing.T) {
	runTiered(t, 0, func(c *tieredCluster) {
		n, level := c.addTiered(), 2
		n.lock().Level = func() int { return level }
		s, _ := n.join().lead()
		wantError(s.CreateTopic(ctx, "t", tieredTopic), oncelog.ErrFeatureLevel, oncelog.ErrInvalidConfig)
		wantError(s.SyncTier(ctx), oncelog.ErrFeatureLevel)
		want(len(s.Topics()) == 0 && must(s.Property(tier.Property)) == "" && len(c.bucket.Names()) == 0, "at level 2 it has %v and %q", s.Topics(), c.bucket.Names())
		level = 3
		check(s.CreateTopic(ctx, "t", tieredTopic))
		check(s.SyncTier(ctx))
	})
}

// A single store founds a cluster. A node is detached, and founds another one while the first may still run.
func TestTier_FoundAndDetach(t *testing.T) {
	runTiered(t, 0, func(c *tieredCluster) {
		n := c.addTiered()
		s := must(oncelog.Open(dirName, n.options))
		check(s.CreateTopic(ctx, "t", tieredTopic))
		c.fill(s, t0, 41)
		check(s.SyncTier(ctx))
		id := s.Metrics().Tier.Store
		check(s.Close(ctx))

		check(n.found())
		s, _ = n.open().lead()
		check(s.SyncTier(ctx))
		other := c.addTiered().join()
		check(other.copyFrom(n))
		wantHistory(other.store(), 0, 41)
		want(s.Metrics().Tier.Store == id, "the cluster writes as %s, the store did as %s", s.Metrics().Tier.Store, id)

		check(other.Detach(ctx, c.term))
		check(other.lock().Found(ID{2}))
		other.cluster = &cluster{term: c.term + 1<<28, now: c.now}
		second, _ := other.open().lead()
		wantHistory(second, 0, 41)
		check(second.DeleteTopic(ctx, "t"))
		c.settle(second)
		wantHistory(s, 0, 41)
	})
}

func TestTier_BackupHasItsOwnHistory(t *testing.T) {
	for name, backUp := range map[string]func(n *node) error{
		"running": func(n *node) error {
			return from(n, func(p Peer) error { return Backup(ctx, p, "backup", oncelog.Options{FS: n.mem, Manual: true}) })
		},
		"stopped": func(n *node) error {
			check(n.Close(ctx))
			return n.lock().Backup(ctx, "backup", func(d *Dir) error { return must(d.Open(nil)).Detach(ctx, 9) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runTiered(t, 2, func(c *tieredCluster) {
				leader, _ := c.leadTiered()
				n := c.nodes[1].catchUp()
				check(backUp(n))
				o := n.options
				o.Events = func(e oncelog.Event) { want(e.Kind != oncelog.EventTierForked, "the backup reports: %v", e) }
				trial := must(oncelog.Open("backup", o))
				check(trial.SyncTier(ctx))
				id := trial.Metrics().Tier.Store
				want(id != leader.Metrics().Tier.Store, "the backup writes as its cluster, %s", id)
				wantHistory(trial, 0, 41)
				check(trial.Close(ctx))
			})
		})
	}
}
