package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// place is where a batch of t-0 is stored on a node.
type place struct {
	name      string
	pos, size int64
	offset    int64
}

// places returns the batches in the files of t-0, in order.
func (n *node) places() (all []place) {
	for _, e := range must(n.mem.ReadDir(dirName + "/t-0")) {
		if name := "t-0/" + e.Name(); strings.HasSuffix(name, ".log") {
			content := must(vfs.ReadFile(n.mem, dirName+"/"+name, 8<<20))
			for pos := 0; ; {
				b, err := batch.Parse(content[pos:])
				if err != nil {
					break
				}
				all = append(all, place{name, int64(pos), int64(len(b)), b.BaseOffset()})
				pos += len(b)
			}
		}
	}
	return all
}

func (n *node) zero(at place) {
	f := must(n.mem.OpenFile(dirName+"/"+at.name, os.O_RDWR, 0))
	must(f.WriteAt(make([]byte, at.size), at.pos))
	check(errors.Join(f.Sync(), f.Close()))
}

// followersWithTransactions returns a leader, and n followers that have its 60 or more batches in
// their files. Their segments begin at different offsets.
func (c *cluster) followersWithTransactions(n int) (s *oncelog.Store, followers []*node) {
	s, _ = c.nodes[0].lead()
	check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
	p := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
	for i := range 12 {
		must(s.Append(ctx, t0, c.sequenced(p, 0, true), oncelog.AppendOptions{TransactionalID: "x"}))
		c.fill(s, t0, 3)
		p = must(s.Transactions().End(ctx, "x", p, txn.EndOptions{Commit: i%2 == 0, TV2: true}))
	}
	for i := range n {
		f := c.add(oncelog.Options{SegmentBytes: int64(9+2*i) << 10}).join().catchUp()
		must(f.Checkpoint(ctx))
		followers = append(followers, f)
	}
	return s, followers
}

// healEachOther lets the nodes heal from each other until none has damage.
func healEachOther(nodes []*node) {
	var last error
	for range 20 {
		for _, n := range nodes {
			for _, source := range nodes {
				if source != n && len(n.Damaged()) > 0 {
					if last = n.healFrom(source); last != nil {
						wantError(last, ErrDamaged)
					}
				}
			}
		}
		if !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.Damaged()) > 0 }) {
			return
		}
	}
	want(false, "damage is left: %v", last)
}

// harm damages some batches of t-0 in one of several ways, but only those for which spare returns true.
func (n *node) harm(r *rand.Rand, all []place, removes bool, spare func(offsets ...int64) bool) (what string) {
	at := all[r.IntN(len(all))]
	inFile := func(from int64) (offsets []int64) {
		for _, p := range all {
			if p.name == at.name && p.pos >= from {
				offsets = append(offsets, p.offset)
			}
		}
		return offsets
	}
	info, err := n.mem.Stat(dirName + "/" + at.name)
	if err != nil || info.Size() < at.pos+at.size {
		return ""
	}
	switch how := r.IntN(6); {
	case how < 2 && spare(at.offset):
		pos := r.Int64N([]int64{batch.HeaderSize, at.size}[how])
		n.flip(at.name, at.pos+pos)
		return fmt.Sprintf("byte %d of %v flipped", pos, at)
	case how == 2 && spare(at.offset):
		n.zero(at)
		return fmt.Sprint(at, " zeroed")
	case (how == 3 || how == 4) && spare(inFile(at.pos)...):
		n.truncate(at.name, at.pos+int64(how-3)*r.Int64N(at.size))
		return fmt.Sprint(at, " cut, way ", how)
	case how == 5 && removes && spare(inFile(0)...):
		n.remove(at.name)
		return at.name + " removed"
	}
	return ""
}

// All three nodes have damage in one partition, found while they run or when they open. Each batch is
// intact on one of them.
func TestHeal_EveryNodeDamaged(t *testing.T) {
	sample.Slow(t)
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(3)
		var sound []*vfs.Mem
		for _, n := range nodes {
			n.stop()
			sound = append(sound, n.mem)
		}
		for seed := range uint64(120) {
			r, lost := rand.New(rand.NewPCG(seed, 7)), map[int64]int{}
			var history []string
			err := attempt(func() {
				for i, n := range nodes {
					n.use(sound[i].KillClone())
					all, running, mine := n.places(), r.IntN(2) == 0, map[int64]bool{}
					if running {
						n.open()
					}
					for range 4 {
						history = append(history, fmt.Sprintf("node %d, running %v: %s", i, running, n.harm(r, all, !running, func(offsets ...int64) bool {
							if slices.ContainsFunc(offsets, func(o int64) bool { return lost[o] == 2 && !mine[o] }) {
								return false
							}
							for _, o := range offsets {
								if !mine[o] {
									mine[o] = true
									lost[o]++
								}
							}
							return true
						})))
					}
					if !running {
						n.open()
					}
					check(n.Verify(ctx))
					n.wantDamageAfterRestart(seed % 3)
				}
				healEachOther(nodes)
				for _, n := range nodes {
					wantEqual(n.store(), s)
					check(n.powerLoss(nil).Verify(ctx))
					want(len(n.Damaged()) == 0, "the repair has not survived a power loss")
					wantEqual(n.store(), s)
				}
			})
			want(err == nil, "seed %d: %v\n%s", seed, err, strings.Join(history, "\n"))
		}
	})
}

// A repair transfers the damaged part, and a crash at any step of it leaves what can be repaired.
func TestHeal_EveryCrashOfAPatch(t *testing.T) {
	sample.Slow(t)
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(2)
		n, source, all := nodes[0], nodes[1], nodes[0].places()
		source.flip(source.places()[1].name, source.places()[1].pos+70)
		check(source.Verify(ctx))
		n.stop()
		n.flip(all[7].name, all[7].pos+70)
		n.remove(all[20].name)
		n.truncate(all[40].name, all[40].pos+10)
		before := n.mem
		for op := 0; ; op++ {
			n.use(before.KillClone())
			check(n.open().Verify(ctx))
			left := n.crashAt(op, rand.New(rand.NewPCG(5, uint64(op))), func() {})
			check(n.healFrom(source))
			mem := left()
			if wantEqual(n.store(), s); mem == nil {
				want(op > 20, "only %d operations", op)
				return
			}
			n.use(mem)
			check(n.open().healFrom(source))
			check(n.Verify(ctx))
			want(len(n.Damaged()) == 0, "damage is left after a crash at operation %d", op)
			wantEqual(n.store(), s)
		}
	})
}

// A partition that lacks entries still gives its intact batches, and an empty node copies afterwards.
func TestHeal_FromAPartitionThatIsBehind(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(2)
		a, b := nodes[0], nodes[1]
		last := a.places()[len(a.places())-1]
		a.stop()
		a.flip(last.name, last.pos+65)
		a.open()
		b.flip(firstSegment, 2000)
		c.fill(s, t0, 2)
		a.catchUp()
		empty := c.add(oncelog.Options{}).join()
		check(empty.copyFrom(b.catchUp()))
		nodes = append(nodes, empty)
		for _, n := range nodes {
			want(len(n.Damaged()) == 1, "a node has no damage")
		}
		healEachOther(nodes)
		for _, n := range nodes {
			wantEqual(n.store(), s)
		}
	})
}

// Damage below the log start keeps a partition from being copied, so it is repaired too.
func TestHeal_BelowTheLogStart(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(2)
		must(must(s.Find(t0)).DeleteRecords(ctx, 8))
		for i, n := range nodes {
			at := n.catchUp().places()[2+i]
			n.flip(at.name, at.pos+70)
			wantError(from(n, func(p Peer) error { return Backup(ctx, p, "backup", oncelog.Options{FS: vfs.NewMem(), Manual: true}) }), ErrDamaged)
		}
		healEachOther(nodes)
		empty := c.add(oncelog.Options{}).join()
		check(empty.copyFrom(nodes[0]))
		wantEqual(empty.store(), s)
	})
}

// asOldRelease makes a source behave as release 0.3.0, which does not send single batches for a repair.
func asOldRelease(p Peer) Peer {
	return func(ctx context.Context, request []byte) ([]byte, error) {
		want(request[1] <= 4, "an old node gets a request of kind %d", request[1])
		answer, err := p(ctx, request)
		return bytes.Replace(answer, []byte(`,"Intact":true`), nil, 1), err
	}
}

func TestHeal_FromAnOldRelease(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(2)
		n, old := nodes[0], nodes[1]
		heal := func() error { return from(old, func(p Peer) error { return n.Heal(ctx, asOldRelease(p)) }) }
		at := n.places()[40]
		n.flip(at.name, at.pos+70)
		old.flip(firstSegment, 2000)
		check(errors.Join(n.Verify(ctx), old.Verify(ctx), heal()))
		wantEqual(n.store(), s)

		n.flip(firstSegment, 70) // the old node sends nothing from before its own damage
		check(n.Verify(ctx))
		wantError(heal(), ErrDamaged)
		check(errors.Join(old.healFrom(c.nodes[0]), heal()))
		wantEqual(n.store(), s)
	})
}

// A node that has compacted gets back only the batch that it had, and no value that it has deleted.
func TestHeal_CompactedDifferently(t *testing.T) {
	for _, pos := range []int64{7, 11, 15, 18, 70} { // base offset, length, epoch, checksum, record
		run(t, 3, func(c *cluster) {
			s, _ := c.nodes[0].lead()
			check(s.CreateTopic(ctx, "t", compacted))
			for _, r := range []keyed{{"a", "1"}, {"gone", "1"}, {"b", "1"}, {"c", "1"}, {"gone", ""}, {"d", "1"}, {"e", "1"}} {
				must(s.Append(ctx, t0, c.record(r.key, r.value, 100), oncelog.AppendOptions{}))
			}
			cleaned, other := c.nodes[1].catchUp(), c.nodes[2].catchUp()
			cleaned.compact(t0)
			must(other.Checkpoint(ctx))
			at := cleaned.places()[1]
			want(at.offset == 2, "the second batch has offset %d", at.offset)
			cleaned.flip(at.name, at.pos+pos)
			other.flip(firstSegment, 70)
			check(errors.Join(cleaned.Verify(ctx), other.Verify(ctx)))
			want(len(cleaned.Damaged()) == 1, "the damage of byte %d is not found", pos)
			check(cleaned.healFrom(other))
			check(other.healFrom(cleaned))
			wantEqual(cleaned.store(), s)
			wantEqual(other.store(), s)
		})
	}
}

// compactedFollowers returns a leader, and followers that have compacted 60 batches of one size. Every
// third one has been superseded.
func (c *cluster) compactedFollowers(n int) (s *oncelog.Store, followers []*node) {
	s, _ = c.nodes[0].lead()
	oneSegment := compacted
	oneSegment.SegmentBytes = 1 << 20
	check(s.CreateTopic(ctx, "t", oneSegment))
	for i := range 60 {
		key := fmt.Sprintf("%03d", i)
		if i%3 == 1 {
			key = "old"
		}
		must(s.Append(ctx, t0, c.record(key, "v", 100), oncelog.AppendOptions{}))
	}
	for range n {
		f := c.add(oncelog.Options{}).join().catchUp()
		f.compact(t0)
		must(f.Checkpoint(ctx))
		followers = append(followers, f)
	}
	return s, followers
}

// All three nodes have a zeroed range in a compacted segment. Each batch is intact on two of them.
func TestHeal_ZeroedRangesOfACompactedSegment(t *testing.T) {
	for _, skipped := range []int64{0, 5, 20, 70} { // intact bytes of the first damaged batch
		run(t, 1, func(c *cluster) {
			s, nodes := c.compactedFollowers(3)
			for i, n := range nodes {
				all := n.places()
				want(all[0].name == all[len(all)-1].name, "the batches are in several segments")
				at := all[[]int{0, 20, len(all) - 4}[i]] // the start, the middle and the end of the file
				n.zero(place{name: at.name, pos: at.pos + skipped, size: 4*at.size - skipped})
				check(n.Verify(ctx))
				want(len(n.Damaged()) == 1, "the damage of node %d is not found", i)
			}
			healEachOther(nodes)
			for _, n := range nodes {
				wantEqual(n.store(), s)
				check(n.powerLoss(nil).Verify(ctx))
				want(len(n.Damaged()) == 0, "the repair has not survived a power loss")
			}
		})
	}
}

// One node has cleaned once, and the other again after the key of offset 2 was written anew. So the
// first has offsets 0, 2, 3, 5 and 6, and the second has 0, 3, 5 and 6, all in batches of one size.
func TestHeal_ZeroedRangeOfNodesThatCleanedDifferently(t *testing.T) {
	for _, x := range []struct {
		name          string
		node, place   int // that is zeroed
		wantsRestored bool
	}{
		{"offset 3 would fill the place of offset 2", 0, 1, false},
		{"offset 5 is the same on both nodes", 0, 3, true},
		{"offset 5 fits, but comes from the node that has cleaned less", 1, 2, false},
	} {
		run(t, 1, func(c *cluster) {
			s, nodes := c.compactedFollowers(2)
			must(s.Append(ctx, t0, c.record("002", "w", 100), oncelog.AppendOptions{}))
			nodes[1].catchUp().compact(t0)
			n, source := nodes[x.node].catchUp().reopen(), nodes[1-x.node].catchUp().reopen()
			want(nodes[0].places()[1].offset == 2 && nodes[1].places()[1].offset == 3, "the nodes have cleaned alike")
			n.zero(n.places()[x.place])
			late := source.places()[30]
			source.flip(late.name, late.pos+70) // so that its partition cannot be copied whole
			check(errors.Join(n.Verify(ctx), source.Verify(ctx)))
			want(len(n.Damaged()) == 1 && len(source.Damaged()) == 1, "%s: the damage is not found", x.name)
			err := n.healFrom(source)
			want(err == nil == x.wantsRestored, "%s: %v", x.name, err)
			healEachOther(nodes)
			wantEqual(n.store(), s)
		})
	}
}

// Each kind of reader records each kind of failure.
func TestDamage_RecordedByEveryReader(t *testing.T) {
	readers := map[string]func(n *node){
		"fetch":   func(n *node) { _, _ = must(n.store().Find(t0)).Read(1, log.ReadOptions{}) },
		"by time": func(n *node) { _, _ = must(n.store().Find(t0)).MaxTimestamp(log.ReadUncommitted) },
		"cleaner": func(n *node) { _, _ = n.store().Compact(ctx, t0, oncelog.CompactOptions{}) },
		"copy":    func(n *node) { _ = n.cluster.add(oncelog.Options{}).join().copyFrom(n) },
		"verify":  func(n *node) { _ = n.Verify(ctx) },
	}
	failReads := func(n *node, err error) {
		n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, firstSegment) {
				return err
			}
			return nil
		}})
	}
	harms := map[string]func(n *node){
		"flipped":   func(n *node) { n.flip(firstSegment, 70); n.flip(firstSegment, 300) },
		"shortened": func(n *node) { n.truncate(firstSegment, 100) },
		"missing":   func(n *node) { n.remove(firstSegment) },
		"I/O error": func(n *node) { failReads(n, syscall.EIO) },
		"no damage": func(n *node) { failReads(n, syscall.ENOMEM) },
	}
	for reader, read := range readers {
		for harm, do := range harms {
			run(t, 2, func(c *cluster) {
				s, _ := c.nodes[0].lead()
				check(s.CreateTopic(ctx, "t", compacted))
				for i := range 20 {
					must(s.Append(ctx, t0, c.record(fmt.Sprint(i), "v", 100), oncelog.AppendOptions{}))
				}
				n := c.nodes[1].catchUp().reopen()
				do(n)
				read(n)
				want(len(n.Damaged()) == 1 == (harm != "no damage"), "%s, %s: the damaged partitions are %v", reader, harm, n.Damaged())
				n.faults.SetPlan(faultfs.Plan{})
				check(n.healFrom(c.nodes[0]))
				wantEqual(n.store(), s)
			})
		}
	}
}

// One node has erased its deleted records and the other has not, so their batches below the log start
// differ in length. The first node has the only intact copy of a later batch.
func TestHeal_DamageInErasedBatchOverwritesNothing(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, nodes := c.followersWithTransactions(2)
		erased, source := nodes[0], nodes[1]
		must(must(s.Find(t0)).DeleteRecords(ctx, 3))
		source.catchUp()
		erased.catchUp().Work(ctx)
		header, live := erased.places()[1], source.places()[5]
		want(header.size == batch.HeaderSize && source.places()[1].size > header.size, "the batch was not erased on one node only")
		last := erased.places()[len(erased.places())-1]
		erased.flip(last.name, last.pos+70) // readers never meet the damage below the log start
		erased.flip(header.name, header.pos+30)
		source.flip(live.name, live.pos+70)
		erased.reopen()
		check(erased.Verify(ctx))
		check(source.Verify(ctx))
		rest := func() []byte {
			return must(vfs.ReadFile(erased.mem, dirName+"/"+header.name, 8<<20))[header.pos+header.size:]
		}
		before := rest()
		wantError(erased.healFrom(source), ErrDamaged)
		want(bytes.Equal(rest(), before), "the repair has overwritten intact batches")
		healEachOther(nodes)
		for _, n := range nodes {
			wantEqual(n.store(), s)
		}
	})
}
