package verdict

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

var ctx = context.Background()

// Store is an open directory that appends nothing by itself.
type Store interface {
	Partition(topic.Partition) (*log.Log, error)
	Reopen(context.Context, topic.Partition) error
	Sync(context.Context) error
	Backup(ctx context.Context, dir string) error
	Close(context.Context) error
}

// Options are the options that may differ from one startup to the next.
type Options struct {
	FS         vfs.FS
	Dir        string
	ReadOnly   bool
	Direct     bool
	Durability log.Durability
}

// Directory is a data directory at rest.
type Directory struct {
	Mem  *vfs.Mem
	Dir  string
	Open func(Options) (Store, error)
}

// clone returns a copy on a disk that is not full.
func (d Directory) clone() Directory {
	d.Mem = d.Mem.KillClone()
	d.Mem.SetCapacity(0)
	return d
}

// An Event is what happens between the first startup and the last one.
type Event int

// The events. Each but the last follows a startup that recovers the directory.
const (
	CleanStop Event = iota
	Kill
	PowerLoss
	Reopen // of the refused partitions, and then a clean stop
	Backup // the copy is opened next
	ReadOnlyBackup
	Events // how many there are
)

func (e Event) String() string {
	return [...]string{"a clean stop", "a kill", "a power loss", "Reopen", "a backup", "a read-only backup"}[e]
}

// Stable is StableAfter for two events that the seed chooses.
func (d Directory) Stable(seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 1))
	return d.StableAfter(seed, Event(rng.IntN(int(Events))), Event(rng.IntN(int(Events))))
}

// StableAfter opens a copy of the directory, and again after each of the events, with options that the seed
// chooses. It returns an error if a verdict or a record changes, or if verify finds no damage in a
// partition that is refused for it.
func (d Directory) StableAfter(seed uint64, events ...Event) error {
	// A power loss between the startups must not take what the crash before them has left.
	d = d.clone()
	d.Mem.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
	r := run{Directory: d, rng: rand.New(rand.NewPCG(seed, 2)), hadOldSlots: d.hasOldSlots()}
	for i, e := range append(slices.Clone(events), Kill) {
		if goOn, err := r.life(e); err != nil {
			return fmt.Errorf("after %v: %w", events[:i], err)
		} else if !goOn {
			break
		}
	}
	return nil
}

// hasOldSlots reports whether the directory has a write buffer from before a reboot.
func (d Directory) hasOldSlots() bool {
	written, err := wal.ReadBoot(d.Mem, d.Dir)
	place, placeErr := d.Mem.Place(d.Dir)
	return err == nil && placeErr == nil && written != place.Boot
}

// run is one call of StableAfter.
type run struct {
	Directory
	rng   *rand.Rand
	first map[topic.Partition]outcome // nil before the first startup
	last  map[topic.Partition]outcome // of the latest startup

	lostPower bool // since the latest startup

	// These are of the time before the first startup.
	hadOldSlots bool
	points      *datadir.Checkpoints
}

// life opens the directory, compares it with the first startup, and lets an event happen.
func (r *run) life(e Event) (goOn bool, err error) {
	root, partitions, err := r.list()
	if err != nil {
		return false, err
	}
	if r.first == nil {
		r.points = root.Checkpoints
	}
	o := Options{FS: r.Mem, Dir: r.Dir}
	if !root.Manifest.IsMember() {
		o.ReadOnly, o.Direct = e == ReadOnlyBackup, r.rng.IntN(3) == 0
		o.Durability = [...]log.Durability{log.DurabilityFsync, log.DurabilityOS}[r.rng.IntN(2)]
	} else if e >= Reopen { // a node opens and copies its partitions with the help of the others
		e -= Reopen
	}
	before := r.Mem.KillClone()
	s, err := r.Open(o)
	if err != nil && r.first == nil {
		return false, r.staysClosed(o, err)
	} else if err != nil {
		return false, fmt.Errorf("the directory does not open again: %w", err)
	}
	defer s.Close(ctx) // the files that it would write are no longer used
	if err := r.compare(s, partitions); err != nil {
		return false, err
	}
	if err := r.verifyAgrees(before); err != nil {
		return false, err
	}
	return r.happen(e, s, partitions)
}

// staysClosed checks a directory that cannot be opened at all.
func (r *run) staysClosed(o Options, first error) error {
	s, err := r.Open(o)
	if err != nil {
		return nil
	}
	return errors.Join(fmt.Errorf("the directory opens at the second attempt; the first failed with: %w", first), s.Close(ctx))
}

// compare compares all partitions with what the first startup has shown.
func (r *run) compare(s Store, partitions []topic.Partition) error {
	now := map[topic.Partition]outcome{}
	for _, tp := range partitions {
		now[tp] = observe(s, tp)
	}
	if r.first == nil {
		r.first = now
	}
	for _, tp := range partitions {
		was, known := r.first[tp]
		if known && r.mayChangeRefusal(tp, was, now[tp]) {
			was.refusal = now[tp].refusal
			r.first[tp] = was
		}
		if known && r.mayLoseTail(tp, now[tp]) {
			was = now[tp]
			r.first[tp] = was
		}
		if known && !was.equal(now[tp]) {
			return fmt.Errorf("the verdict on %s has changed:\nfirst: %v\nnow:   %v", tp, was, now[tp])
		}
	}
	r.last, r.lostPower = now, false
	return nil
}

// mayLoseTail reports whether a power loss has only taken records that os durability does not protect. Sync skips a
// refused partition, so it may have records above its recovery point whose sync has failed before the first startup.
func (r *run) mayLoseTail(tp topic.Partition, now outcome) bool {
	was := r.last[tp]
	wasUnprotected := was.refusal != nil && was.durability == log.DurabilityOS
	return r.lostPower && wasUnprotected && now.end >= r.points.Get(tp).RecoveryPoint && now.isPrefixOf(was)
}

// mayChangeRefusal reports whether one startup may refuse a partition that another one accepts.
func (r *run) mayChangeRefusal(tp topic.Partition, was, now outcome) bool {
	readersFail := len(was.errors) > 0
	if was.refusal == nil {
		// A startup after a crash reads more of a log, and may refuse it for damage that only readers had met, or for
		// damage among deleted records, which readers do not meet.
		damage, isDamage := errors.AsType[*log.CorruptionError](now.refusal)
		isDeleted := isDamage && damage.ReadableFrom >= 0 && damage.ReadableFrom <= was.start
		return (readersFail || isDeleted) && errors.Is(now.refusal, log.ErrCorrupt)
	}
	// Slots from before a reboot are not kept. Damage that only they have shown is then left to the readers, who do
	// not meet it if it is among deleted records. What is missing above the recovery point is no damage.
	damage, isDamage := errors.AsType[*log.CorruptionError](was.refusal)
	if !r.hadOldSlots || !isDamage || now.refusal != nil {
		return false
	}
	isDeleted := damage.ReadableFrom >= 0 && min(damage.ReadableFrom, r.points.Get(tp).RecoveryPoint) <= was.start
	return readersFail || isDeleted
}

// verifyAgrees checks that verify finds damage in every partition that is refused for it.
func (r *run) verifyAgrees(mem *vfs.Mem) error {
	for tp, o := range r.first {
		if !errors.Is(o.refusal, log.ErrCorrupt) || lacksEntries(mem, r.Dir, tp) {
			continue
		}
		found, err := Directory{Mem: mem, Dir: r.Dir}.verify(tp)
		if err != nil {
			return err
		}
		if len(found.damage) == 0 {
			return fmt.Errorf("verify finds no damage in %s, which is refused: %w", tp, o.refusal)
		}
	}
	return nil
}

// happen ends the life of a store with an event.
func (r *run) happen(e Event, s Store, partitions []topic.Partition) (goOn bool, err error) {
	switch e {
	case Kill:
		r.Mem = r.Mem.KillClone()
		return true, nil
	case PowerLoss:
		err = s.Sync(ctx) // recovery at os durability leaves its syncs for later
		r.Mem = r.Mem.CrashClone(vfs.CrashOptions{})
		r.lostPower = true
		return true, err
	case Backup, ReadOnlyBackup:
		return r.backUp(s)
	case Reopen:
		for _, tp := range partitions {
			_ = s.Reopen(ctx, tp) // compare sees the result
		}
		if err := r.compare(s, partitions); err != nil {
			return false, fmt.Errorf("after Reopen: %w", err)
		}
	}
	return true, s.Close(ctx)
}

// backUp continues with a backup. That has sound partitions as if they had been closed cleanly, so only
// the refused ones are compared from then on.
func (r *run) backUp(s Store) (goOn bool, err error) {
	unreadable := false
	for tp, o := range r.first {
		if unreadable = unreadable || o.refusal == nil && len(o.errors) > 0; !errors.Is(o.refusal, log.ErrCorrupt) {
			delete(r.first, tp)
		}
	}
	r.Dir += "-copy"
	if err := s.Backup(ctx, r.Dir); err != nil && (unreadable || errors.Is(err, log.ErrCorrupt)) {
		return false, nil // it has met damage that startup does not look for
	} else if err != nil {
		return false, err
	}
	r.Mem = r.Mem.KillClone()
	return len(r.first) > 0, nil
}
