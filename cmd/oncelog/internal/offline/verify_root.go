package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/catalog"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// logRoot has the contents of the files at the root of a log directory.
type logRoot struct {
	dir                              string
	clean                            bool
	recovery, start, high, compacted map[topic.Partition]int64
	ids                              map[string]identified // of topics with a checked partition
	memory                           *catalog.Unwritten    // contents of journal and write buffer; nil: none
	gapless                          map[string]bool       // topics whose offsets have no gaps
	localOnly                        func(topic string) bool
}

// identified is the id of a topic and the file that has it.
type identified struct {
	id   checkpoint.TopicID
	path string
}

// rootFileMax is the maximum size of files at the root of a log directory.
const rootFileMax = 256 << 20

// readRoot reads the files with the expected state of the partitions.
func (v *verification) readRoot(dir string) *logRoot {
	// Read the clean mark first: a program removes it before it writes anything.
	mark, clean := v.rootFile(dir, checkpoint.CleanShutdownFile)
	r := &logRoot{
		dir: dir, clean: clean, ids: map[string]identified{},
		recovery:  v.offsets(dir, checkpoint.RecoveryPointFile),
		start:     v.offsets(dir, checkpoint.LogStartFile),
		high:      v.offsets(dir, checkpoint.HighWatermarkFile),
		compacted: v.offsets(dir, checkpoint.CleanerFile),
		localOnly: catalog.LocalOnly(v.fs, dir),
	}
	if _, err := checkpoint.ReadCleanShutdown(mark); err != nil {
		v.rootFinding(log.SeverityWarning, dir, checkpoint.CleanShutdownFile, "%v; the mark counts all the same, but Kafka cannot tell which of its runs stopped there", err)
	}
	r.gapless, _ = catalog.Gapless(v.fs, dir) // an error is reported when the manifest is checked
	v.readMemory(r)
	return r
}

// readMemory reads commit journal, rescue file and write buffer. If they are in use, a clean
// mark is that of another program, which does not know them.
func (v *verification) readMemory(r *logRoot) {
	if _, err := catalog.MadeHere(v.fs, r.dir); err != nil {
		return // it is reported with the manifest
	}
	memory, err := catalog.ReadUnwritten(v.fs, r.dir)
	switch {
	case err != nil && wal.IsDamage(err):
		v.found("", log.Finding{Severity: log.SeverityDamage, Kind: log.FindingMemory, File: r.dir, Pos: -1, Offset: -1,
			Text: fmt.Sprintf("%v; oncelog would not open the directory", err)})
	case err != nil:
		v.report(ui.Unreadable(r.dir, err))
	case memory.InUse():
		r.clean = false
	}
	r.memory = memory
	if memory == nil {
		return
	}
	v.lostRescue(r)
	for _, f := range memory.Files {
		text := fmt.Sprintf("holds %d bytes in %d runs and %d frames", f.Bytes, f.Runs, f.Frames)
		if f.Name == wal.BufferFile {
			text = fmt.Sprintf("holds %d bytes in %d slots", f.Bytes, f.Slots)
		}
		v.rootFinding(log.SeverityNote, r.dir, f.Name, "%s; the partitions are verified with it", text)
		if f.Dropped >= 0 {
			v.rootFinding(log.SeverityNote, r.dir, f.Name, "the run at byte %d is not whole: it was never acknowledged, and recovery drops it", f.Dropped)
		}
	}
}

// lostRescue reports the partitions that lost records in the rescue file, or may have.
func (v *verification) lostRescue(r *logRoot) {
	info, err := catalog.ReadManifest(v.fs, r.dir)
	if err != nil {
		return // it is reported with the manifest
	}
	for _, t := range info.Topics {
		for _, n := range slices.Sorted(slices.Values(t.Partitions)) {
			tp := topic.Partition{Topic: t.Name, Index: n}
			if err := r.memory.Lacks(tp, r.recovery[tp]); err != nil {
				v.found(tp.String(), log.Finding{Severity: log.SeverityDamage, Kind: log.FindingMemory, File: filepath.Join(r.dir, wal.RescueFile), Pos: -1, Offset: -1,
					Text: fmt.Sprintf("%v; the partition takes no appends until 'oncelog repair'", err)})
			}
		}
	}
}

// rootFile reads a file at the root. If that fails it reports the error and treats the file as
// missing.
func (v *verification) rootFile(dir, name string) (content []byte, there bool) {
	path := filepath.Join(dir, name)
	b, err := vfs.ReadFile(v.fs, path, rootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false
	}
	if err != nil {
		v.report(ui.Unreadable(path, err))
		return nil, false
	}
	return b, true
}

// rootFinding adds a finding about a file at the root.
func (v *verification) rootFinding(s log.Severity, dir, name, format string, args ...any) {
	v.found("", log.Finding{Severity: s, Kind: log.FindingFile, File: filepath.Join(dir, name), Pos: -1, Offset: -1, Text: fmt.Sprintf(format, args...)})
}

// offsets reads a checkpoint file.
func (v *verification) offsets(dir, name string) map[topic.Partition]int64 {
	b, there := v.rootFile(dir, name)
	if !there {
		return nil
	}
	entries, err := checkpoint.ReadOffsets(b)
	if err != nil {
		v.rootFinding(log.SeverityDamage, dir, name, "%v; a program that opens the directory treats the file as empty", err)
		return nil
	}
	if err := checkpoint.CheckEntries(b); err != nil {
		v.rootFinding(log.SeverityWarning, dir, name, "%v", err)
	}
	offsets := make(map[topic.Partition]int64, len(entries))
	for _, e := range entries {
		offsets[e.Partition] = e.Offset
	}
	return offsets
}

// stillClean reports whether no program has opened the directory since the root files were
// read.
func (v *verification) stillClean(r *logRoot) bool {
	_, err := v.fs.Stat(filepath.Join(r.dir, checkpoint.CleanShutdownFile))
	return r.clean && err == nil
}

// identify checks that all partitions of a topic have the same topic id. log.Verify reports a
// file that cannot be read.
func (v *verification) identify(r *logRoot, dir string, tp topic.Partition) {
	path := filepath.Join(dir, checkpoint.PartitionMetadataFile)
	b, err := vfs.ReadFile(v.fs, path, rootFileMax)
	if err != nil {
		return
	}
	m, err := checkpoint.ReadPartitionMetadata(b)
	if err != nil {
		return
	}
	first, known := r.ids[tp.Topic]
	if !known {
		r.ids[tp.Topic] = identified{m.TopicID, path}
		return
	}
	if first.id != m.TopicID {
		v.found(tp.String(), log.Finding{Severity: log.SeverityDamage, Kind: log.FindingFile, File: path, Pos: -1, Offset: -1,
			Text: fmt.Sprintf("the topic id is %s, %s says %s: Kafka would not start", m.TopicID, first.path, first.id)})
	}
}

// surroundings checks the other files at the root, and that every partition in them exists.
func (v *verification) surroundings(r *logRoot, c *Contents) {
	if meta, there := v.rootFile(r.dir, checkpoint.MetaFile); there {
		if _, err := checkpoint.ReadMeta(meta); err != nil {
			v.rootFinding(log.SeverityDamage, r.dir, checkpoint.MetaFile, "%v; Kafka would not start", err)
		} else if err := checkpoint.CheckMeta(meta); err != nil {
			v.rootFinding(log.SeverityWarning, r.dir, checkpoint.MetaFile, "%v; Kafka would not start", err)
		}
	}
	for _, name := range c.pending {
		v.rootFinding(log.SeverityNote, r.dir, name, "not checked: a directory that waits for Kafka to remove, claim or complete it")
	}
	for _, name := range c.others {
		if name == topic.ClusterMetadata+"-0" {
			v.rootFinding(log.SeverityNote, r.dir, name, "not checked: Kafka's metadata log")
			continue
		}
		if inside, err := ListContents(v.fs, filepath.Join(r.dir, name)); err == nil && inside.IsPartition() {
			v.rootFinding(log.SeverityWarning, r.dir, name, "not checked: it holds the files of a partition, but has not the name of one")
		}
	}
	v.missing(r, c)
}

// missing reports partitions that are listed in a file at the root and do not exist.
func (v *verification) missing(r *logRoot, c *Contents) {
	for _, tp := range v.missingDirectories(r) {
		v.rootFinding(log.SeverityDamage, r.dir, tp.String(), "the directory is missing: oncelog made the partition, and has not deleted it")
	}
	for _, tp := range slices.SortedFunc(maps.Keys(r.recovery), topic.Partition.Compare) {
		if !v.gone(r, tp) {
			continue
		}
		// This is not damage: the partition may have been deleted just before the stop, or
		// omitted from a copy.
		offset, severity, text := r.recovery[tp], log.SeverityWarning, "unless that is meant, it is lost"
		if offset == 0 || c.pendingOf(tp) {
			severity, text = log.SeverityNote, "nothing is lost by that"
		}
		v.found(tp.String(), log.Finding{Severity: severity, Kind: log.FindingPoints, File: filepath.Join(r.dir, checkpoint.RecoveryPointFile), Pos: -1, Offset: offset,
			Text: fmt.Sprintf("the recovery point is %d, and there is no directory: %s", offset, text)})
	}
}

// gone reports whether a partition has no directory. It checks again, because one may have been
// created since the directory was listed.
func (v *verification) gone(r *logRoot, tp topic.Partition) bool {
	_, err := v.fs.Stat(filepath.Join(r.dir, tp.String()))
	return errors.Is(err, fs.ErrNotExist)
}

// missingDirectories returns the partitions that oncelog created, according to the manifest, and that
// have no directory.
func (v *verification) missingDirectories(r *logRoot) []topic.Partition {
	made, err := catalog.MadeHere(v.fs, r.dir)
	switch {
	case errors.Is(err, catalog.ErrManifest):
		v.rootFinding(log.SeverityDamage, r.dir, catalog.ManifestFile, "%v; oncelog would not open the directory", err)
	case errors.Is(err, catalog.ErrNewerFormat):
		v.report(err)
	case err != nil:
		v.report(ui.Unreadable(filepath.Join(r.dir, catalog.ManifestFile), err))
	}
	gone := slices.DeleteFunc(made, func(tp topic.Partition) bool { return !v.gone(r, tp) })
	if len(gone) == 0 || err != nil {
		return nil
	}
	// If a topic is deleted meanwhile, it is removed from the manifest first.
	still, err := catalog.MadeHere(v.fs, r.dir)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(gone, func(tp topic.Partition) bool { return !slices.Contains(still, tp) })
}
