package fsck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/verify"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier/salvage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Verifier checks a data directory, or some of its partitions. It writes nothing and takes no lock,
// so the directory may be in use. Set the exported fields and call ReadRoot. It is not safe for
// concurrent use.
type Verifier struct {
	FS  vfs.FS
	Dir string
	// Found is called for each finding that is not in the report of a partition. partition is ""
	// if it concerns none.
	Found func(partition string, f storage.Finding)
	// Unreadable is called for what cannot be checked. The check continues without it.
	Unreadable func(path string, err error)
	// CheckNode returns what is wrong with the node file of a cluster node, whose format a higher layer has. It may be nil.
	CheckNode func(fsys vfs.FS, path string) error

	root *datadir.Dir          // nil before ReadRoot
	ids  map[string]identified // of topics with a checked partition

	table *salvage.Store // nil until a partition has an empty batch
}

// identified is the id of a topic and the file that has it.
type identified struct {
	id   checkpoint.TopicID
	path string
}

// ReadRoot reads the files at the root, as opening the directory does, and reports their flaws.
// Without it, partitions are checked as copies of which nothing is known.
func (v *Verifier) ReadRoot() {
	d := datadir.Read(v.FS, v.Dir, "")
	for _, f := range d.Flaws {
		switch {
		case f.Name == datadir.ManifestFile: // CheckMissing reports it
		case !f.Damaged:
			v.Unreadable(filepath.Join(v.Dir, f.Name), f.Err)
		case f.Name == datadir.RefusedFile:
			v.Note(storage.SeverityDamage, f.Name, "%v; oncelog would not open the directory", f.Err)
		case f.Name == checkpoint.CleanShutdownFile:
			v.Note(storage.SeverityWarning, f.Name, "%v; the mark counts all the same, but Kafka cannot tell which of its runs stopped there", f.Err)
		case f.Name == checkpoint.LogStartFile && errors.Is(f.Err, checkpoint.ErrChecksum):
			v.Note(storage.SeverityDamage, f.Name, "%v; oncelog would not open the directory", f.Err)
		default:
			v.Note(storage.SeverityDamage, f.Name, "%v; a program that opens the directory treats the file as empty", f.Err)
		}
	}
	for _, f := range d.Checkpoints.Corrected {
		v.Note(storage.SeverityDamage, f.Name, "%v; oncelog corrects that when it opens the directory, but Kafka would not", f.Err)
	}
	for _, name := range datadir.OffsetFiles {
		if b := d.Checkpoints.Content(name); b != nil && d.Flaws.Of(name) == nil {
			if err := checkpoint.CheckEntries(b); err != nil {
				v.Note(storage.SeverityWarning, name, "%v", err)
			}
		}
	}
	v.checkSmallFiles(d)
	if v.root = d; d.Flaws.Of(datadir.ManifestFile) == nil {
		v.readRecovery()
	}
	// If the directory cannot be listed, the manifest alone describes the topics.
	if dirs, _, err := d.List(datadir.ListOptions{Live: true}); err == nil {
		d.Manifest, _ = datadir.Resolve(d.Manifest, dirs, d.Own)
	}
}

// checkSmallFiles reports damage to the files at the root that have no flaw in d, because opening does not need them.
func (v *Verifier) checkSmallFiles(d *datadir.Dir) {
	entries, _ := v.FS.ReadDir(v.Dir) // The caller lists the directory too, and reports the error.
	rank := func(e fs.DirEntry) int { return slices.Index(layout.Root, layout.Root.Find(e.Name())) }
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return rank(e) < 0 })
	slices.SortStableFunc(entries, func(a, b fs.DirEntry) int { return rank(a) - rank(b) })
	for _, e := range entries {
		name := e.Name()
		row := layout.Root.Find(name)
		if row.Damage != layout.Tolerated || d.Flaws.Of(name) != nil {
			continue
		}
		err := datadir.CheckFile(v.FS, v.Dir, name)
		if v.CheckNode != nil && (name == layout.Node || name == layout.Detaching || name == layout.Failover) {
			err = v.CheckNode(v.FS, filepath.Join(v.Dir, name))
		}
		if err != nil {
			v.Note(storage.SeverityWarning, name, "%v. %s", err, row.PlainLoss())
		}
	}
}

// readRecovery reads commit journal, rescue file and write buffer.
func (v *Verifier) readRecovery() {
	d := v.root
	if err := d.ReadRecovery(true); wal.IsDamage(err) {
		v.Found("", damage(storage.FindingMemory, v.Dir, "%v; oncelog would not open the directory", err))
		return
	} else if err != nil {
		v.Unreadable(v.Dir, err)
		return
	}
	for _, t := range d.Manifest.Topics {
		for i := range t.Partitions {
			m := datadir.StoredPartition{Partition: topic.Partition{Topic: t.Name, Index: i}, Topic: t}
			if err := d.Lacks(m); err != nil {
				v.Found(m.Partition.String(), damage(storage.FindingMemory, filepath.Join(v.Dir, wal.RescueFile), "%v; the partition takes no appends until 'oncelog repair'", err))
			}
		}
	}
	for _, f := range d.Recovery.Files(d.Manifest.InUse.State) {
		text := fmt.Sprintf("holds %d bytes in %d runs and %d frames", f.Bytes, f.Runs, f.Frames)
		if f.Name == wal.BufferFile {
			text = fmt.Sprintf("holds %d bytes in %d slots", f.Bytes, f.Slots)
		}
		v.Note(storage.SeverityNote, f.Name, "%s; the partitions are verified with it", text)
		if f.Dropped >= 0 {
			v.Note(storage.SeverityNote, f.Name, "the run at byte %d is not whole: it was never acknowledged, and recovery drops it", f.Dropped)
		}
	}
}

// Clean reports whether the directory was closed cleanly.
func (v *Verifier) Clean() bool { return v.root != nil && v.root.Clean }

// damage returns a finding of damage in a file.
func damage(kind, path, format string, args ...any) storage.Finding {
	return storage.Finding{Severity: storage.SeverityDamage, Kind: kind, File: path, Pos: -1, Offset: -1, Text: fmt.Sprintf(format, args...)}
}

// Note passes a finding about a file at the root to Found.
func (v *Verifier) Note(s storage.Severity, name, format string, args ...any) {
	f := damage(storage.FindingFile, filepath.Join(v.Dir, name), format, args...)
	f.Severity = s
	v.Found("", f)
}

// ErrDeleted is the error of a partition that was deleted after it was listed.
var ErrDeleted = errors.New("the partition was deleted meanwhile: the directory is in use")

// Partition checks the partition whose directory has a path. progress is as in
// storage.VerifyOptions. Errors: ErrDeleted, those of log.Verify.
//
// The files of a directory in use are read at different moments, and may not fit together. So a check
// with findings is repeated, until it has none or one of them comes a second time.
func (v *Verifier) Partition(ctx context.Context, path string, tp topic.Partition, progress func(bytes int64)) (storage.VerifyReport, error) {
	var last storage.VerifyReport
	for try := 1; try <= datadir.LiveTries; try++ {
		before, _ := segment.List(v.FS, path) // the check reports why that fails
		r, err := v.partition(ctx, path, tp, progress)
		if err == nil && r.Damage+r.Warnings == 0 || ctx.Err() != nil || errors.Is(err, ErrDeleted) {
			return r, err
		}
		doubtful := err == nil && !confirms(&r, &last) || errors.Is(err, fs.ErrNotExist)
		if !v.compactedSince(before, path) && (!doubtful || try == datadir.LiveTries || !v.inUse()) {
			return r, err
		}
		last = r
		if v.root != nil { // the journal and the points are outdated too
			again := Verifier{FS: v.FS, Dir: v.Dir, Found: func(string, storage.Finding) {}, Unreadable: v.Unreadable}
			again.ReadRoot()
			v.root = again.root
			v.table = nil
		}
	}
	return storage.VerifyReport{Partition: tp}, fmt.Errorf("verify %s: %w", tp, segment.ErrReplaced)
}

// inUse reports whether a program has locked the directory.
func (v *Verifier) inUse() bool {
	return v.root != nil && vfs.Holder(v.FS, filepath.Join(v.Dir, datadir.LockFile)) != ""
}

// confirms reports whether one of the most severe findings of a report was in the one before it.
func confirms(r, before *storage.VerifyReport) bool {
	worst := storage.SeverityWarning
	if r.Damage > 0 {
		worst = storage.SeverityDamage
	}
	return slices.ContainsFunc(r.Findings, func(f storage.Finding) bool {
		return f.Severity == worst && slices.ContainsFunc(before.Findings, func(g storage.Finding) bool {
			return g.Severity == worst && g.Kind == f.Kind && g.File == f.File && g.Pos == f.Pos && g.Offset == f.Offset
		})
	})
}

// compactedSince reports whether the cleaner of another process may have replaced a listed segment.
func (v *Verifier) compactedSince(before *segment.Listing, path string) bool {
	if v.gone(filepath.Join(path, segment.RewrittenName)) {
		return false
	}
	if before == nil { // a swap may have made the listing fail
		_, err := segment.List(v.FS, path)
		return err == nil
	}
	return slices.ContainsFunc(before.Segments, func(f segment.SegmentFiles) bool { return before.Unreplaced(v.FS, f) != nil })
}

// partition checks a partition once.
func (v *Verifier) partition(ctx context.Context, path string, tp topic.Partition, progress func(bytes int64)) (storage.VerifyReport, error) {
	if err := ctx.Err(); err != nil {
		return storage.VerifyReport{Partition: tp}, err
	}
	s, o := logscan.Source{FS: v.FS, Partition: tp}, storage.VerifyOptions{Progress: progress}
	if v.root != nil {
		s = v.root.Source(v.root.Manifest.StoredPartition(tp))
		o.LogStart = func() int64 {
			now, _ := datadir.ReadCheckpoints(v.FS, v.Dir) // ReadRoot has reported the flaws
			return now.Get(tp).LogStart
		}
	}
	s.Dir = path
	hasEmpty := false
	r, err := verify.Watch(ctx, s, o, func(b batch.Batch) { hasEmpty = hasEmpty || b.RecordCount() == 0 })
	if err == nil && hasEmpty {
		err = v.checkHoles(ctx, s, &r)
	}
	if s.Clean && v.Clean() && (err != nil || r.Damage > 0) && v.gone(filepath.Join(v.Dir, checkpoint.CleanShutdownFile)) {
		// Another program has opened the directory. The log may have changed meanwhile, so
		// verify it as one in use.
		v.ReadRoot()
		return v.partition(ctx, path, tp, progress)
	}
	if !s.Clean && errors.Is(err, fs.ErrNotExist) && v.gone(path) {
		err = ErrDeleted
	}
	return r, err
}

// gone reports whether nothing has a path at this moment.
func (v *Verifier) gone(path string) bool {
	_, err := v.FS.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// CheckID checks that a partition has the topic id of the manifest, and of the others of its topic that were
// checked. Partition reports a file that cannot be read.
func (v *Verifier) CheckID(dir string, tp topic.Partition) {
	path := filepath.Join(dir, checkpoint.PartitionMetadataFile)
	m, err := checkpoint.ReadPartitionMetadata(new(datadir.Flaws).Read(v.FS, dir, checkpoint.PartitionMetadataFile))
	switch first, known := v.ids[tp.Topic]; {
	case err != nil:
	case v.belongsElsewhere(tp, m.TopicID):
		d := datadir.PartitionDir{Partition: tp, ID: m.TopicID}
		v.Found(tp.String(), damage(storage.FindingFile, path, "%v", d.BelongsElsewhere(v.root.Manifest.StoredPartition(tp).Topic.ID)))
	case v.ids == nil:
		v.ids = map[string]identified{tp.Topic: {m.TopicID, path}}
	case !known:
		v.ids[tp.Topic] = identified{m.TopicID, path}
	case first.id != m.TopicID:
		v.Found(tp.String(), damage(storage.FindingFile, path, "the topic id is %s, %s says %s: Kafka would not start", m.TopicID, first.path, first.id))
	}
}

// belongsElsewhere reports whether a partition has another topic id than the manifest, in a directory in which
// only the store creates topics.
func (v *Verifier) belongsElsewhere(tp topic.Partition, id checkpoint.TopicID) bool {
	if v.root == nil || !v.root.Own {
		return false
	}
	d := datadir.PartitionDir{Partition: tp, ID: id}
	want := v.root.Manifest.StoredPartition(tp).Topic.ID
	if want == (checkpoint.TopicID{}) || !d.Contradicts(want) {
		return false
	}
	// A running store may have deleted the topic meanwhile, and created it again.
	return datadir.Read(v.FS, v.Dir, "").Manifest.StoredPartition(tp).Topic.ID == want
}

// CheckMeta checks the identity of a Kafka node, if the directory has one.
func (v *Verifier) CheckMeta() {
	var flaws datadir.Flaws
	meta := flaws.Read(v.FS, v.Dir, checkpoint.MetaFile)
	if err := flaws.Unreadable(); err != nil {
		v.Unreadable(filepath.Join(v.Dir, checkpoint.MetaFile), err)
	}
	if meta == nil {
		return
	}
	if _, err := checkpoint.ReadMeta(meta); err != nil {
		v.Note(storage.SeverityDamage, checkpoint.MetaFile, "%v; Kafka would not start", err)
	} else if err := checkpoint.CheckMeta(meta); err != nil {
		v.Note(storage.SeverityWarning, checkpoint.MetaFile, "%v; Kafka would not start", err)
	}
}

// CheckMissing checks the manifest, and that every partition that a file at the root names has its
// directory. pending reports whether Kafka has begun to remove or move one.
func (v *Verifier) CheckMissing(pending func(topic.Partition) bool) {
	here := func(tp topic.Partition) bool { return !v.gone(filepath.Join(v.Dir, tp.String())) }
	if err := v.root.Flaws.Of(datadir.ManifestFile); errors.Is(err, storage.ErrManifest) {
		v.Note(storage.SeverityDamage, datadir.ManifestFile, "%v; oncelog would not open the directory", err)
	} else if err != nil {
		v.Unreadable(filepath.Join(v.Dir, datadir.ManifestFile), err)
	}
	if gone := slices.DeleteFunc(v.root.Manifest.MadeHere(), here); len(gone) > 0 {
		// If a topic is deleted meanwhile, it is removed from the manifest first.
		still := datadir.Read(v.FS, v.Dir, "").Manifest.MadeHere()
		for _, tp := range slices.DeleteFunc(gone, func(tp topic.Partition) bool { return !slices.Contains(still, tp) }) {
			v.Note(storage.SeverityDamage, tp.String(), "the directory is missing: oncelog made the partition, and has not deleted it")
		}
	}
	points, _ := checkpoint.ReadOffsets(v.root.Checkpoints.Content(checkpoint.RecoveryPointFile)) // ReadRoot has reported damage
	slices.SortFunc(points, func(a, b checkpoint.OffsetEntry) int { return a.Partition.Compare(b.Partition) })
	for _, p := range points {
		if here(p.Partition) {
			continue
		}
		// This is not damage: the partition may have been deleted just before the stop, or
		// omitted from a copy.
		severity, text := storage.SeverityWarning, "unless that is meant, it is lost"
		if p.Offset == 0 || pending(p.Partition) {
			severity, text = storage.SeverityNote, "nothing is lost by that"
		}
		v.Found(p.Partition.String(), storage.Finding{Severity: severity, Kind: storage.FindingPoints, File: filepath.Join(v.Dir, checkpoint.RecoveryPointFile), Pos: -1, Offset: p.Offset,
			Text: fmt.Sprintf("the recovery point is %d, and there is no directory: %s", p.Offset, text)})
	}
}
