package fsck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// RepairOptions configures Repair.
type RepairOptions struct {
	FS  vfs.FS
	Dir string
	Now func() time.Time
	// Recover opens the directory and closes it, which rebuilds everything that can be derived.
	// Nothing may expire.
	Recover func(context.Context) error
	// Apply repairs the directory. Without it Repair changes nothing.
	Apply bool
	// Progress is called during reading, with the partition and how many more bytes of it were
	// read. It may be nil.
	Progress func(tp topic.Partition, bytes int64)
	// State returns a StateWatch for a partition of a state topic. It may be nil.
	State func(tp topic.Partition) StateWatch
	// Bucket is that of a store with tiered storage. It may be nil.
	Bucket bucket.Bucket
	// AcceptIncomplete is salvage.Store.Accept.
	AcceptIncomplete bool
	// Record does the same as Recover, and appends records to the table of uploaded segments.
	Record func(context.Context, []tier.Record) error
	// FindPoints is points.Find for Bucket. It may be nil.
	FindPoints func(ctx context.Context, history tier.ID, wanted []tier.Hold) ([]string, error)
}

// StateWatch finds the names (transactional ids, groups) whose newest record may be lost from
// a partition of a state topic.
type StateWatch interface {
	storage.RepairWatch
	Unsure() []string
}

// repairRounds is the largest number of rounds: one for the files at the root, one for what
// journal and write buffer have, one for the partitions, one for the table of uploaded segments,
// and more for damage that is only found when these are read again.
const repairRounds = 9

// Repair repairs a damaged data directory, or returns what it would do. It keeps everything
// that can be read; for partitions see package repair. Of each file that it replaces or
// removes it keeps a copy. If it is interrupted at any moment, call it again. It does not
// change a sound directory.
//
// Errors: vfs.ErrLocked, ErrNewerFormat, log.ErrNoSpace (nothing was changed in the partition
// that the text names), that of ctx, those of the file system. With an error it returns what
// was found so far.
func Repair(ctx context.Context, o RepairOptions) (*storage.RepairReport, error) {
	r := &repairer{o: o, report: &storage.RepairReport{}, sound: map[topic.Partition]*storage.PartitionRepair{}}
	var err error
	for round := 1; ; round++ {
		var again bool
		if again, err = r.round(ctx, round == repairRounds); err != nil || !again {
			break
		}
		if err = r.recover(ctx); err != nil {
			break
		}
	}
	r.reportFound()
	r.reportPoints(ctx)
	if err != nil {
		return r.report, fmt.Errorf("repair data directory %s: %w%s", o.Dir, err, datadir.Advice(err))
	}
	return r.report, nil
}

// repairer is the state of one call of Repair.
type repairer struct {
	o       RepairOptions
	report  *storage.RepairReport
	ids     []storage.RepairFile                         // whose topic id was corrected
	looked  bool                                         // the report has the partitions
	sound   map[topic.Partition]*storage.PartitionRepair // partitions without damage, which need not be read again
	uploads uploads
	keys    map[topic.Partition]tier.Key // of all partitions
}

// round reads the directory and, with Apply, does the next step. again reports that the
// directory must be recovered and read again.
func (r *repairer) round(ctx context.Context, last bool) (again bool, err error) {
	release, err := r.lock()
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, release()) }()
	if r.o.Apply {
		err := r.restoreIDs(ctx)
		if !r.looked {
			r.report.Files = r.ids
		}
		if err != nil {
			return false, err
		}
	}
	v, err := r.look(ctx)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, v.close()) }()
	if !r.looked {
		r.keys = v.tierKeys()
		r.report.Files, r.report.Partitions, r.looked = slices.Concat(r.ids, v.files), slices.Clone(v.partitions), true
	}
	if slices.ContainsFunc(v.partitions, needsBucket) { // even a recovery could cut what the bucket would complete
		return false, nil
	}
	renamed := false
	if r.o.Apply && !last {
		if renamed, err = r.restoreNames(ctx, v); err != nil {
			return false, err
		}
		if err := v.createMissing(); err != nil {
			return false, err
		}
		if renamed || len(v.missing) > 0 {
			old := v
			if v, err = r.look(ctx); err != nil {
				v = old
				return false, err
			}
			if err := old.close(); err != nil {
				return false, err
			}
		}
	}
	needed := renamed || len(v.files) > 0 || slices.ContainsFunc(v.partitions, func(p storage.PartitionRepair) bool { return p.Needed() })
	if !needed && r.uploads.unrecorded(v) {
		r.uploads.due = r.o.Apply && !last
		return r.uploads.due, nil
	}
	if !needed || !r.o.Apply || last {
		r.reportErrors(v)
		isDone := !needed && !slices.ContainsFunc(v.partitions, func(p storage.PartitionRepair) bool { return p.Err != nil })
		if !needed {
			r.reportHoles()
		}
		r.report.Sound = isDone && len(r.uploads.holes) == 0
		return false, nil
	}
	if !v.salvaged { // The next steps copy the last runs into some partitions only, so these runs must not be lost.
		if err := v.Recovery.Harden(); err != nil {
			return false, fmt.Errorf("make the journal durable: %w", err)
		}
	}
	if len(v.files) > 0 {
		err := v.replaceFiles(ctx)
		r.report.Files = slices.Concat(r.ids, v.files)
		return true, err
	}
	if v.Manifest.InUse != (datadir.InUse{}) {
		// Recovery brings what journal and write buffer hold into the segments, but not of
		// damaged partitions, and does not keep all of it.
		return true, v.writeDamaged(ctx)
	}
	return true, r.apply(ctx, v)
}

// reportErrors adds to the report what the last round finds and cannot repair.
func (r *repairer) reportErrors(v *repairView) {
	for _, p := range v.partitions {
		for i := 0; p.Err != nil && i < len(r.report.Partitions); i++ {
			if e := &r.report.Partitions[i]; e.Partition == p.Partition && v.tiered[p.Partition] {
				e.Err = p.Err
			}
		}
	}
}

// restoreNames renames segments that have each other's names. This must happen before anything
// writes into a segment by its name, and before recovery can truncate them.
func (r *repairer) restoreNames(ctx context.Context, v *repairView) (restored bool, err error) {
	for i := range v.partitions {
		p := &v.partitions[i]
		if !p.Renames() {
			continue
		}
		ready, err := p.Prepare(ctx)
		if err != nil {
			return restored, err
		}
		r.applied(p, ready.Kept)
		if err := ready.Replace(); err != nil {
			return restored, err
		}
		restored = true
	}
	return restored, nil
}

// apply repairs the partitions. It first does everything that needs space, for all of them.
func (r *repairer) apply(ctx context.Context, v *repairView) (err error) {
	settled, err := v.writeRescued()
	if err != nil || settled {
		return err
	}
	ready := make([]*storage.PreparedRepair, len(v.partitions))
	for i := range v.partitions {
		if v.partitions[i].Needed() && err == nil {
			ready[i], err = v.partitions[i].Prepare(ctx)
		}
	}
	if err == nil {
		err = v.noteLost()
	}
	if err == nil {
		err = v.keepRefused()
	}
	if err != nil {
		for _, p := range ready {
			if p != nil {
				err = errors.Join(err, p.Discard())
			}
		}
		return err
	}
	if err := datadir.RemoveFile(v.FS, filepath.Join(v.Path, checkpoint.CleanShutdownFile)); err != nil {
		return err
	}
	for i, p := range ready {
		if p == nil {
			continue
		}
		r.applied(&v.partitions[i], p.Kept)
		if err := p.Replace(); err != nil {
			return err
		}
		v.Refused.Touch(v.members[i])
	}
	return v.Refused.Write(v.FS, v.Path)
}

// applied adds a repair of a partition to the report, after those of earlier rounds.
func (r *repairer) applied(p *storage.PartitionRepair, kept string) {
	i := slices.IndexFunc(r.report.Partitions, func(o storage.PartitionRepair) bool { return o.Partition == p.Partition })
	if i < 0 {
		r.report.Partitions = append(r.report.Partitions, *p)
		i = len(r.report.Partitions) - 1
	}
	e := &r.report.Partitions[i]
	if len(e.Kept) == 0 {
		e.RepairPlan, e.Unsure = p.RepairPlan, p.Unsure
	} else {
		e.Steps = append(e.Steps, p.Steps...)
	}
	if kept != "" {
		e.Kept = append(e.Kept, kept)
	}
}

// lock locks the directory. It is not needed for reading a directory that this user cannot
// write to.
func (r *repairer) lock() (release func() error, err error) {
	if info, err := r.o.FS.Stat(r.o.Dir); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, errors.New("it is a file: name a log directory")
	}
	l, err := datadir.LockDir(r.o.FS, r.o.Dir)
	if !r.o.Apply && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)) {
		return func() error { return nil }, nil
	}
	if err != nil {
		return nil, err
	}
	if l.Made {
		return l.Undo, nil
	}
	return l.Release, nil
}
