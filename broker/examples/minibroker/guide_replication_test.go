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
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// This file shows how to replicate single logs as Kafka does, and tests that code. You supply the network, and an
// election that chooses a replica with all committed records.
//
//  1. Open each replica with log.Open(dir, log.Options{Replicated: true}). Consumers then see only the records below
//     the high watermark that you set. Keep the default durability, because replicate commits only what is on the
//     disks.
//  2. After each election, call BeginEpoch on the leader with a higher epoch than any before. A log does not know its
//     role, so stop the appends to a former leader yourself, and cancel those that wait.
//  3. Copy the functions follow, replicate and startOver from this file, and replace their calls of leader with your
//     requests. Call follow whenever a follower connects, to remove the records that the leader does not have. Then
//     call replicate in a loop.
//  4. Call Await after an append, and acknowledge it only then. Append waits only for the leader's own disk.
//
// With more followers, the high watermark is the lowest durable offset of the replicas that are in sync. It must lie
// between two batches, because readers get a batch only when all of it is committed. After a crash it can be lower than
// before, until you advance it again.
//
// If you remove the call of Sync from replicate, or use DurabilityOS, a leader can lose records that a follower has.
// Begin a new epoch after each restart of the leader then, even without an election. Otherwise other records get the
// same offsets and the same epoch, and follow cannot distinguish them.
//
// A deletion survives a failover only when every replica has repeated it. After a deletion, a follower may be unable to
// continue. These errors show that:
//
//   - follow returns errStartOver if the leader has deleted the records to compare with.
//   - replicate returns ErrOffsetOutOfRange or ErrUnexpectedOffset if the leader has deleted the records that the
//     follower needs next.
//   - After follow, replicate returns ErrStaleLeaderEpoch if the follower has deleted all its records, and has kept a
//     newer epoch than the leader's next batch has.
//
// The method catchUp shows how to test for them. Call startOver then, which empties the follower and makes it begin
// with the leader's first batch. Continue with replicate.
//
// The follower loses its records at once, so do not elect it until it has caught up. After a crash, begin with follow
// as usual. The log no longer knows the producers of deleted batches, so as a leader it would store a retry of such a
// batch again.

var errStartOver = errors.New("the leader has deleted the records to compare with")

// follow removes the records of the follower that the leader does not have.
func follow(ctx context.Context, follower, leader *log.Log) error {
	for {
		own := follower.Frontiers()
		keep := own.LogEnd
		if epoch := follower.EpochFor(own.LogEnd - 1); epoch >= 0 {
			theirs := leader.EpochEnd(epoch)
			if theirs.Epoch < 0 {
				return errors.New("the leader has been replaced")
			}
			ours := follower.EpochEnd(theirs.Epoch)
			keep = min(keep, ours.EndOffset)
			if ours.Epoch == theirs.Epoch { // Otherwise the next round compares an earlier epoch.
				keep = min(keep, theirs.EndOffset)
			}
		}
		if keep > own.HighWatermark && keep <= leader.Frontiers().LogStart {
			return errStartOver
		}
		// At the log end, Truncate removes only the epochs that have no records.
		if err := follower.Truncate(ctx, keep); err != nil || keep == own.LogEnd {
			return err
		}
	}
}

// replicate copies the leader's next batches to its only follower, commits them, and repeats the leader's deletions.
func replicate(ctx context.Context, follower, leader *log.Log) error {
	offset := follower.Frontiers().LogEnd
	if follower.EpochFor(offset) < 0 { // The follower is new, and may begin with a batch that is partly deleted.
		offset = max(offset, leader.Frontiers().LogStart)
	}
	fetched, err := leader.Read(offset, log.ReadOptions{Replica: true})
	if err != nil {
		return err
	}
	defer fetched.Close()
	if fetched.Len() > 0 {
		if err := leader.Sync(ctx); err != nil { // Send nothing that the leader can still lose.
			return err
		}
		if _, err := follower.AppendReplica(ctx, fetched.Bytes(), log.ReplicaOptions{}); err != nil {
			return err
		}
	}
	leader.AdvanceHighWatermark(min(leader.Frontiers().Durable, follower.Frontiers().Durable))
	follower.AdvanceHighWatermark(leader.Frontiers().HighWatermark)
	if fetched.LogStart > follower.Frontiers().LogStart {
		_, err = follower.DeleteRecords(ctx, fetched.LogStart)
	}
	return err
}

// startOver empties the follower, and makes it begin with the leader's first batch.
func startOver(ctx context.Context, follower, leader *log.Log) error {
	offset := leader.Frontiers().LogStart
	first, err := leader.Read(offset, log.ReadOptions{Replica: true, BytesMax: -1})
	if err != nil {
		return err
	}
	defer first.Close()
	for b := range first.Batches() { // The log start may be inside this batch.
		offset = b.BaseOffset()
	}
	return follower.Reset(ctx, offset)
}

// replica is a log on a machine of its own.
type replica struct {
	*log.Log
	disk *vfs.Mem
}

func (r *replica) open() {
	// With manual workers, an append with NoWait stays unflushed.
	o := log.Options{FS: r.disk, Replicated: true, Config: log.Config{SegmentBytes: 1024}, Workers: log.ManualWorkers()}
	r.Log = must(log.Open("orders-0", o))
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
	var records batch.Records
	defer records.Close()
	f := r.Frontiers()
	for offset := f.LogStart; offset < f.HighWatermark; {
		fetched := must(r.Read(offset, log.ReadOptions{}))
		for b := range fetched.Batches() {
			for records.Reset(b); records.Next(); {
				if record := records.Record(); record.Offset >= offset {
					values = append(values, string(record.Value))
				}
			}
			check(records.Err())
		}
		offset = fetched.NextOffset()
		fetched.Close()
	}
	return values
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

// appendBatch appends the values as one batch, and does not flush it.
func (p *pair) appendBatch(values ...string) {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, value := range values {
		w.Add(time.Now().UnixMilli(), nil, []byte(value))
	}
	must(p.leader.Append(p.t.Context(), must(w.Finish()), log.AppendOptions{NoWait: true}))
}

// commitAlone commits the leader's records without the follower, which is then out of sync.
func (p *pair) commitAlone() {
	check(p.leader.Sync(p.t.Context()))
	p.leader.AdvanceHighWatermark(p.leader.Frontiers().Durable)
}

// elect makes a replica the leader of a new epoch.
func (p *pair) elect(r *replica) {
	if r != p.leader {
		p.leader, p.follower = r, p.leader
	}
	p.epoch++
	check(r.BeginEpoch(p.epoch))
}

// catchUp connects the follower to the leader, and copies all records. The follower starts over if the guide says so.
func (p *pair) catchUp() {
	p.t.Helper()
	err := p.copyAll()
	reasons := []error{errStartOver, log.ErrOffsetOutOfRange, log.ErrUnexpectedOffset, log.ErrStaleLeaderEpoch}
	hasDeleted := p.leader.Frontiers().LogStart > 0 || p.follower.Frontiers().LogStart > 0
	if hasDeleted && slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) }) {
		check(startOver(p.t.Context(), p.follower.Log, p.leader.Log))
		err = p.copyAll()
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) copyAll() error {
	err := follow(p.t.Context(), p.follower.Log, p.leader.Log)
	for err == nil {
		err = replicate(p.t.Context(), p.follower.Log, p.leader.Log)
		if p.follower.Frontiers().LogEnd == p.leader.Frontiers().LogEnd {
			break
		}
	}
	return err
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
	check(startOver(ctx, p.follower.Log, p.leader.Log))
	p.catchUp()
	p.follower.losePower()
	p.catchUp()
	p.want("apples")
}

// The leader loses its power with a record that it has not flushed, and goes on without an election.
func TestGuide_LeaderRestartsInItsEpoch(t *testing.T) {
	p := newPair(t)
	p.append("apples")
	p.appendBatch("pears")
	p.catchUp()
	p.leader.losePower()
	p.append("plums")
	p.catchUp()
	p.want("apples", "pears", "plums")
}

// Each replica has an epoch that the other one lacks, and the leader's ends inside a batch of the follower.
func TestGuide_EpochEndsInsideBatch(t *testing.T) {
	p := newPair(t)
	p.appendBatch("never", "committed")
	p.elect(p.follower)
	p.append("apples")
	p.elect(p.follower)
	p.append("neither")
	p.elect(p.follower)
	p.catchUp()
	p.want("apples")
}

// The leader has deleted the records that would show where the follower has diverged.
func TestGuide_DivergedBelowLogStart(t *testing.T) {
	p := newPair(t)
	p.append("never", "committed")
	p.elect(p.follower)
	p.append("apples", "pears", "plums")
	p.commitAlone()
	must(p.leader.DeleteRecords(t.Context(), 2))
	if err := p.copyAll(); !errors.Is(err, errStartOver) {
		t.Errorf("the follower continues with %v, and shows %q", err, p.follower.values())
	}
	p.catchUp()
	p.want("plums")
}

func TestGuide_StartOverInsideBatch(t *testing.T) {
	p := newPair(t)
	p.append("apples")
	p.appendBatch("pears", "plums")
	p.commitAlone()
	must(p.leader.DeleteRecords(t.Context(), 2))
	p.catchUp()
	p.want("plums")
}

func TestGuide_DeletionSurvivesFailover(t *testing.T) {
	p := newPair(t)
	p.append("apples", "pears")
	p.catchUp()
	must(p.leader.DeleteRecords(t.Context(), 1))
	check(p.copyAll())
	p.follower.losePower()
	p.elect(p.follower)
	p.catchUp()
	p.want("pears")
}

// After any sequence of failures, both replicas get the records of the last leader, which has all that were committed.
func TestGuide_RandomFailovers(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p, random := newPair(t), rand.New(rand.NewPCG(seed, 0))
			model := map[*replica][]string{} // It includes the deleted records, so that the index is the offset.
			isInSync := true
			catchUp := func() {
				p.catchUp()
				// A former leader may have deleted more than its successor.
				must(p.leader.DeleteRecords(t.Context(), p.follower.Frontiers().LogStart))
				p.want(model[p.leader][p.leader.Frontiers().LogStart:]...)
				model[p.follower] = slices.Clone(model[p.leader])
				isInSync = true
			}
			for step := range 60 {
				r := []*replica{p.leader, p.follower}[random.IntN(2)]
				switch random.IntN(12) {
				case 0, 1, 2:
					if !isInSync {
						r = p.leader
					}
					p.elect(r)
				case 3:
					r.restart(t.Context())
				case 4:
					r.losePower()
					model[r] = model[r][:r.Frontiers().LogEnd]
				case 5:
					catchUp()
				case 6:
					if random.IntN(2) == 0 {
						p.commitAlone()
						isInSync = false
					}
					must(p.leader.DeleteRecords(t.Context(), random.Int64N(p.leader.Frontiers().HighWatermark+1)))
				default:
					values := make([]string, 1+random.IntN(3))
					for i := range values {
						values[i] = fmt.Sprintf("%d %-100d", step, i) // so that segments roll
					}
					p.appendBatch(values...)
					model[p.leader] = append(model[p.leader], values...)
				}
			}
			catchUp()
		})
	}
}
