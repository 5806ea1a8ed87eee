package replica

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// closedStore returns a node whose directory is a plain store with several segments, after a last step.
func (c *cluster) closedStore(config oncelog.TopicConfig, last func(*oncelog.Store)) *node {
	n := c.add(oncelog.Options{})
	s := must(oncelog.Open(dirName, n.options))
	config.SegmentBytes = 4 << 10
	check(s.CreateTopic(ctx, t0.Topic, config))
	c.fill(s, t0, 8)
	last(s)
	check(s.Close(ctx))
	return n
}

// found checks the directory and founds a cluster, as a node does.
func (n *node) found() error {
	if err := n.lock().CheckFounder(ctx, func(int64, int64) {}); err != nil {
		return err
	}
	return n.dir.Found(clusterID)
}

// foundAndCopy returns an error unless the unchecked directory founds a cluster in which a second node gets everything.
func (n *node) foundAndCopy() error {
	return attempt(func() {
		check(n.lock().Found(clusterID))
		n.open().lead()
		second := n.cluster.add(oncelog.Options{}).join()
		check(second.copyFrom(n))
		want(len(second.Damaged()) == 0, "the second node lacks %v", second.Damaged())
	})
}

// A bit is flipped in each file of a partition. The check must refuse exactly the stores that no node could copy, and
// the repair that it advises must help.
func TestCheckFounder_FlippedBit(t *testing.T) {
	sample.Slow(t)
	for name, shape := range map[string]struct {
		cleanup oncelog.Cleanup
		last    func(*cluster, *oncelog.Store)
	}{
		"as appended": {last: func(*cluster, *oncelog.Store) {}},
		"trimmed":     {last: func(_ *cluster, s *oncelog.Store) { must(must(s.Find(t0)).DeleteRecords(ctx, 1)) }},
		"trimmed far": {last: func(_ *cluster, s *oncelog.Store) { must(must(s.Find(t0)).DeleteRecords(ctx, 5)) }},
		"compacted and trimmed": {oncelog.CleanupCompact | oncelog.CleanupDelete, func(c *cluster, s *oncelog.Store) {
			c.fill(s, t0, 2)
			must(s.Compact(ctx, t0, oncelog.CompactOptions{Active: true}))
			must(must(s.Find(t0)).DeleteRecords(ctx, 4))
		}},
		"compacted": {oncelog.CleanupCompact, func(c *cluster, s *oncelog.Store) {
			c.fill(s, t0, 2)
			must(s.Compact(ctx, t0, oncelog.CompactOptions{Active: true}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 0, func(c *cluster) {
				n := c.closedStore(oncelog.TopicConfig{Cleanup: shape.cleanup}, func(s *oncelog.Store) { shape.last(c, s) })
				sound, refusals := n.mem, 0
				for _, e := range must(sound.ReadDir(path.Join(dirName, t0.String()))) {
					size := must(e.Info()).Size()
					// In a segment, these are the offset, the length, the leader epoch, the magic byte and the records.
					for _, pos := range []int64{3, 7, 11, 15, 16, 500, size / 2, size - 1} {
						if pos < 0 || pos >= size {
							continue
						}
						n.use(sound.KillClone())
						n.flip(path.Join(t0.String(), e.Name()), pos)
						when := fmt.Sprintf("byte %d of %s", pos, e.Name())
						if err := attempt(func() { refusals += n.wantExactCheck() }); err != nil {
							t.Errorf("%s: %v", when, err)
						}
					}
				}
				want(refusals >= 10, "only %d stores were refused", refusals)
			})
		})
	}
}

// wantExactCheck compares the check of a founder with a real copy, and returns the number of refusals.
func (n *node) wantExactCheck() (refusals int) {
	checkFounder := func() error {
		err := n.lock().CheckFounder(ctx, func(int64, int64) {})
		check(n.dir.Close())
		n.dir = nil
		return err
	}
	before := n.mem.KillClone()
	refusal := checkFounder()
	if refusal == nil {
		check(n.foundAndCopy())
		return 0
	}
	after := n.mem
	n.use(before)
	want(n.foundAndCopy() != nil, "a store that can be copied is refused: %v", refusal)
	want(strings.Contains(refusal.Error(), "oncelog repair"), "the refusal has no advice: %v", refusal)
	n.use(after)
	must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: n.mem, Apply: true}))
	check(checkFounder())
	check(n.foundAndCopy())
	return 1
}

func TestCheckFounder_Cancelled(t *testing.T) {
	run(t, 0, func(c *cluster) {
		n := c.closedStore(oncelog.TopicConfig{}, func(*oncelog.Store) {})
		short, cancel := context.WithCancel(ctx)
		defer cancel()
		wantError(n.lock().CheckFounder(short, func(read, total int64) {
			want(short.Err() == nil && read < total, "the check has read %d of %d bytes, want only the first segment", read, total)
			cancel()
		}), context.Canceled)
	})
}

func TestCheckFounder_CancelledAfterDamage(t *testing.T) {
	run(t, 0, func(c *cluster) {
		n := c.closedStore(oncelog.TopicConfig{}, func(s *oncelog.Store) {
			check(s.CreateTopic(ctx, "z", oncelog.TopicConfig{SegmentBytes: 4 << 10}))
			c.fill(s, oncelog.TopicPartition{Topic: "z"}, 8)
		})
		n.flip(firstSegment, 500)
		short, cancel := context.WithCancel(ctx)
		defer cancel()
		err := n.lock().CheckFounder(short, func(read, total int64) {
			if read > total/2 { // This is the second topic.
				cancel()
			}
		})
		wantError(short.Err(), context.Canceled)
		wantError(err, oncelog.ErrCorrupt)
		want(!errors.Is(err, context.Canceled), "the damage looks like a cancellation: %v", err)
	})
}

// A bit flips after the founding. Once its segment is deleted, the other nodes must not wait for the weekly check.
func TestFounder_DamageIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run(t, 0, func(c *cluster) {
			first := c.closedStore(oncelog.TopicConfig{}, func(*oncelog.Store) {})
			second := c.add(oncelog.Options{}).join()
			first.options.Manual = false
			check(first.found())
			leader, _ := first.open().lead()
			defer func() { check(first.Close(ctx)) }()
			time.Sleep(2 * time.Minute) // The weekly check has passed.
			first.flip(firstSegment, 500)
			check(second.copyFrom(first))
			time.Sleep(11 * time.Minute)
			wantError(second.healFrom(first), ErrDamaged)
			must(must(leader.Find(t0)).DeleteRecords(ctx, 6))
			time.Sleep(11 * time.Minute)
			check(second.catchUp().healFrom(first))
			wantEqual(second.store(), leader)
		})
	})
}
