package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// This file has the guide's code for replication, and its tests.

// follow removes the records of the follower that the leader does not have.
func follow(ctx context.Context, follower, leader *log.Log) error {
	for {
		end := follower.Frontiers().LogEnd
		keep := end
		if epoch := follower.EpochFor(end - 1); epoch >= 0 {
			theirs := leader.EpochEnd(epoch)
			if theirs.Epoch < 0 {
				return errors.New("the leader has been replaced")
			}
			keep = min(end, theirs.EndOffset, follower.EpochEnd(theirs.Epoch).EndOffset)
		}
		// At the log end, Truncate removes only the epochs that have no records.
		if err := follower.Truncate(ctx, keep); err != nil || keep == end {
			return err
		}
	}
}

// replicate copies the leader's next batches to its only follower, and commits them.
func replicate(ctx context.Context, follower, leader *log.Log) error {
	fetched, err := leader.Read(follower.Frontiers().LogEnd, log.ReadOptions{Replica: true})
	if err != nil {
		return err
	}
	defer fetched.Close()
	if fetched.Len() > 0 {
		if _, err := follower.AppendReplica(ctx, fetched.Bytes(), log.ReplicaOptions{}); err != nil {
			return err
		}
	}
	leader.AdvanceHighWatermark(min(leader.Frontiers().Durable, follower.Frontiers().Durable))
	follower.AdvanceHighWatermark(leader.Frontiers().HighWatermark)
	return nil
}

// replica is a log on a machine of its own.
type replica struct {
	*log.Log
	disk *vfs.Mem
}

func (r *replica) open() {
	r.Log = must(log.Open("orders-0", log.Options{FS: r.disk, Replicated: true, Config: log.Config{SegmentBytes: 1024}}))
}

func (r *replica) restart(ctx context.Context) {
	must(r.Close(ctx))
	r.open()
}

// losePower restarts the replica with what it has synced.
func (r *replica) losePower() {
	r.disk = r.disk.CrashClone(vfs.CrashOptions{})
	check(r.Abandon())
	r.open()
}

// values returns what a consumer can read.
func (r *replica) values() (values []string) {
	f := r.Frontiers()
	for offset := f.LogStart; offset < f.HighWatermark; {
		fetched := must(r.Read(offset, log.ReadOptions{}))
		for b := range fetched.Batches() {
			values = append(values, valueOf(b))
		}
		offset = fetched.NextOffset()
		fetched.Close()
	}
	return values
}

// valueOf returns the value of a batch's only record.
func valueOf(b batch.Batch) string {
	var records batch.Records
	records.Reset(b)
	defer records.Close()
	records.Next()
	check(records.Err())
	return string(records.Record().Value)
}

// pair is a partition with two replicas. It keeps the epoch, as the election of a real program does.
type pair struct {
	t                *testing.T
	leader, follower *replica
	epoch            int32
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t, leader: &replica{disk: vfs.NewMem()}, follower: &replica{disk: vfs.NewMem()}}
	for _, r := range []*replica{p.leader, p.follower} {
		r.open()
		t.Cleanup(func() { must(r.Close(context.Background())) })
	}
	check(p.leader.BeginEpoch(p.epoch))
	return p
}

func (p *pair) append(values ...string) {
	for _, value := range values {
		must(p.leader.Append(p.t.Context(), batchOf(batch.NoProducer, batch.None, value), log.AppendOptions{}))
	}
}

// elect makes a replica the leader of a new epoch.
func (p *pair) elect(r *replica) {
	if r != p.leader {
		p.leader, p.follower = r, p.leader
	}
	p.epoch++
	check(r.BeginEpoch(p.epoch))
}

// catchUp connects the follower to the leader, and copies all records.
func (p *pair) catchUp() {
	p.t.Helper()
	err := follow(p.t.Context(), p.follower.Log, p.leader.Log)
	for err == nil {
		err = replicate(p.t.Context(), p.follower.Log, p.leader.Log)
		if p.follower.Frontiers().LogEnd == p.leader.Frontiers().LogEnd {
			break
		}
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) want(values ...string) {
	p.t.Helper()
	for name, r := range map[string]*replica{"leader": p.leader, "follower": p.follower} {
		if got := r.values(); !slices.Equal(got, values) {
			p.t.Fatalf("the %s shows %q, want %q", name, got, values)
		}
	}
}

// The leader fails with a record that its follower lacks, and returns as a follower.
func TestGuide_FailoverWithDivergedFollower(t *testing.T) {
	p := newPair(t)
	p.append("apples")
	p.want()
	p.catchUp()
	p.append("never committed")
	p.want("apples")

	p.leader.losePower()
	p.elect(p.follower)
	p.append("pears", "plums")
	p.catchUp()
	p.want("apples", "pears", "plums")

	p.leader.restart(t.Context())
	p.follower.restart(t.Context())
	p.want("apples", "pears", "plums")
}

// An empty replica leads for a moment, and must then accept the records of an earlier epoch.
func TestGuide_EmptyReplicaHasLed(t *testing.T) {
	p := newPair(t)
	p.append("apples")
	p.elect(p.follower)
	p.elect(p.follower)
	p.catchUp()
	p.want("apples")
}

// An append is committed only when the follower has it too.
func TestGuide_AwaitWaitsForFollower(t *testing.T) {
	p := newPair(t)
	p.append("apples")
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := p.leader.Await(short, 1, log.DurabilityDefault); !errors.Is(err, log.ErrOutcomeUnknown) {
		t.Errorf("before the follower has the record, Await returns %v", err)
	}
	p.catchUp()
	check(p.leader.Await(t.Context(), 1, log.DurabilityDefault))
}

// startOver replaces the follower with an empty one that begins at the leader's log start.
func (p *pair) startOver() {
	r := p.follower
	must(r.Close(p.t.Context()))
	r.disk = vfs.NewMem()
	check(r.disk.Mkdir("orders-0", 0o755))
	check(vfs.Replace(r.disk, fmt.Sprintf("orders-0/%020d.log", p.leader.Frontiers().LogStart), nil))
	r.open()
}

// A follower that has deleted all its records keeps its newest epoch, and must start over if the leader has an older one.
func TestGuide_FollowerStartsOver(t *testing.T) {
	ctx, p := t.Context(), newPair(t)
	p.append("deleted")
	p.catchUp()
	must(p.leader.DeleteRecords(ctx, 1))
	must(p.follower.DeleteRecords(ctx, 1))
	p.append("apples")
	p.elect(p.follower)
	p.elect(p.follower)
	check(follow(ctx, p.follower.Log, p.leader.Log))
	if err := replicate(ctx, p.follower.Log, p.leader.Log); !errors.Is(err, log.ErrStaleLeaderEpoch) {
		t.Errorf("the follower returns %v for a record of an older epoch", err)
	}
	p.startOver()
	p.catchUp()
	p.follower.losePower()
	p.catchUp()
	p.want("apples")
}

// After any sequence of failures, both replicas get the records of the last leader, which has all that were committed.
func TestGuide_RandomFailovers(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p, random := newPair(t), rand.New(rand.NewPCG(seed, 0))
			model := map[*replica][]string{}
			for step := range 60 {
				r := []*replica{p.leader, p.follower}[random.IntN(2)]
				switch random.IntN(7) {
				case 0:
					p.elect(r)
				case 1:
					r.restart(t.Context())
				case 2:
					r.losePower()
				case 3:
					p.catchUp()
					p.want(model[p.leader]...)
					model[p.follower] = slices.Clone(model[p.leader])
				default:
					value := fmt.Sprintf("%-200d", step) // so that segments roll
					p.append(value)
					model[p.leader] = append(model[p.leader], value)
				}
			}
			p.catchUp()
			p.want(model[p.leader]...)
		})
	}
}
