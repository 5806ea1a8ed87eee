package dump

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// knownFiles describes the files that dump can print, for error messages.
const knownFiles = "a .log, .index, .timeindex, .txnindex or .snapshot file, another file of a log directory, or a directory of them"

// fileDumper returns the method that prints a file of that name, or nil for an unknown file.
func (d *dumper) fileDumper(name string) func(path string) error {
	switch name {
	case checkpoint.RecoveryPointFile, checkpoint.LogStartFile, checkpoint.HighWatermarkFile, checkpoint.CleanerFile:
		return d.offsets
	case checkpoint.LeaderEpochFile:
		return d.epochs
	case checkpoint.PartitionMetadataFile:
		return d.partitionMetadata
	case checkpoint.MetaFile:
		return d.meta
	case checkpoint.CleanShutdownFile:
		return d.cleanShutdown
	case datadir.ManifestFile:
		return d.manifestFile
	case wal.JournalFile:
		return d.journalFile
	case wal.RescueFile:
		return d.rescueFile
	case wal.BufferFile:
		return d.tailFile
	}
	if row := rowOf(name); row.Form != 0 && !row.IsDir() {
		return d.listedFile
	}
	n, ok := segmentName(name)
	if !ok {
		return nil
	}
	switch n.Kind {
	case segment.KindLog:
		return d.log
	case segment.KindOffsetIndex:
		return func(path string) error { return d.offsetIndex(path, n.Offset) }
	case segment.KindTimeIndex:
		return func(path string) error { return d.timeIndex(path, n.Offset) }
	case segment.KindTxnIndex:
		return func(path string) error { return d.txnIndex(path, n.Offset) }
	case segment.KindSnapshot:
		return d.snapshot
	}
	return nil
}

// path prints the file or directory of one argument.
func (d *dumper) path(path string) error {
	info, err := d.fs.Stat(path)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	if info.IsDir() {
		return d.directory(path)
	}
	show := d.fileDumper(filepath.Base(path))
	if show == nil || rowOf(filepath.Base(path)).Holds == layout.Nothing { // A cut or Kafka's bootstrap file has batches.
		batches, err := d.holdsBatches(path)
		if err != nil {
			return err
		}
		if batches {
			show = d.log
		}
	}
	if show == nil {
		return fmt.Errorf("dump does not know files with the name of %s, and it has no record batches; want %s", path, knownFiles)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	d.beginMemory(filepath.Join(filepath.Dir(path), ".."))
	d.beginPartition(filepath.Base(filepath.Dir(absolute)))
	d.overlayMemory(filepath.Dir(path), partitionOf(filepath.Base(filepath.Dir(absolute))))
	return d.shown(show(path))
}

// shown returns err, or ui.ErrOutput if the output has failed.
func (d *dumper) shown(err error) error {
	if err == nil && d.Out.Failed() {
		return ui.ErrOutput
	}
	return err
}

// beginPartition selects the decoder for a partition, by the name of its directory.
func (d *dumper) beginPartition(dir string) {
	d.decided = nil
	if d.auto {
		p, _ := topic.ParseDir(dir)
		d.decoder = decoderOfTopic(p.Topic)
	}
}

// directory prints the directory of a partition, a log directory, or a directory with log
// directories. Its contents determine which it is, because a log directory can also have a name
// like kafka-1.
func (d *dumper) directory(path string) error {
	c, err := offline.ListContents(d.fs, path)
	if err != nil {
		return err
	}
	entries, err := d.fs.ReadDir(path)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	logs := c.IsLogDirectory() || len(c.Inner) > 0
	_, notNamed := topic.ParseDir(filepath.Base(absolute))
	if c.IsPartition() || !logs && (notNamed == nil || slices.ContainsFunc(entries, isPartitionFile)) {
		if err := d.refuseMember(filepath.Dir(absolute)); err != nil {
			return err
		}
		d.beginMemory(filepath.Join(path, ".."))
		return d.partition(path, filepath.Base(absolute), entries)
	}
	known := logs || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return d.isPartition(filepath.Join(path, e.Name()), e) || !e.IsDir() && d.fileDumper(e.Name()) != nil && rowOf(e.Name()).Holds != layout.Nothing
	})
	if !known {
		return fmt.Errorf("%s is not a log directory: it has no partition (a directory topic-number) and no file that dump knows; want %s", path, knownFiles)
	}
	if err := d.refuseMember(path); err != nil {
		return err
	}
	return d.logDirectory(path, entries)
}

// refuseMember returns an error for the log directory of a running or crashed member of a cluster. Its
// segments lack acknowledged records, and may have others that were never committed.
func (d *dumper) refuseMember(dir string) error {
	if err := offline.RefuseMember(d.fs, dir); err != nil {
		return fmt.Errorf("%w\nA file that you name is printed as it is", err)
	}
	return nil
}

// logDirectory prints the files of a log directory, its partitions, and the log directories in
// it.
func (d *dumper) logDirectory(path string, entries []fs.DirEntry) error {
	d.beginMemory(filepath.Clean(path))
	if err := d.files(path, entries); err != nil {
		return err
	}
	var inner []string
	for _, e := range entries {
		sub := filepath.Join(path, e.Name())
		if e.IsDir() && offline.IsLogDirectory(d.fs, sub) {
			inner = append(inner, sub)
			continue
		}
		if !d.isPartition(sub, e) {
			continue
		}
		inside, err := d.fs.ReadDir(sub)
		if err != nil {
			d.report(ui.Unreadable(sub, err))
			continue
		}
		if err := d.partition(sub, e.Name(), inside); err != nil {
			return err
		}
	}
	for _, sub := range inner { // last, because each has its own journal and write buffer
		if err := d.directory(sub); errors.Is(err, datadir.ErrMember) {
			d.report(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// partitionOf returns the partition that a directory is named after, or the zero value.
func partitionOf(name string) topic.Partition {
	tp, _ := topic.ParseDir(name)
	return tp
}

// isPartition reports whether an entry of a log directory is the directory of a partition,
// including one that is being deleted or moved.
func (d *dumper) isPartition(path string, e fs.DirEntry) bool {
	if !offline.IsDirectory(d.fs, filepath.Dir(path), e) {
		return false
	}
	if _, err := topic.ParseDir(e.Name()); err == nil {
		return true
	}
	inside, err := d.fs.ReadDir(path)
	return err == nil && slices.ContainsFunc(inside, isPartitionFile)
}

// isPartitionFile reports whether a file can only be in the directory of a partition.
func isPartitionFile(e fs.DirEntry) bool {
	_, ok := segmentName(e.Name())
	return ok && !e.IsDir()
}

// segmentName parses the name of a segment file, also in the form of remote stores:
// <offset>-<id>.log, or with "_".
func segmentName(name string) (segment.Name, bool) {
	if n, ok := segment.ParseName(name); ok {
		return n, true
	}
	const digits = 20
	dot := strings.LastIndexByte(name, '.')
	if dot <= digits || name[digits] != '-' && name[digits] != '_' {
		return segment.Name{}, false
	}
	return segment.ParseName(name[:digits] + name[dot:])
}

// holdsBatches reports whether a file begins with a batch, whatever its name.
func (d *dumper) holdsBatches(path string) (bool, error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return false, ui.Unreadable(path, err)
	}
	defer f.Close()
	head := make([]byte, batch.MagicEnd)
	n, err := f.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return false, ui.Unreadable(path, err)
	}
	if n == 0 {
		return filepath.Ext(path) == ".log", nil
	}
	_, err = batch.Frame(head[:n])
	return err == nil || errors.Is(err, batch.ErrLegacyMagic), nil
}

// partition prints the files of one partition.
func (d *dumper) partition(path, name string, entries []fs.DirEntry) error {
	// A directory pending deletion is named topic-partition.id-delete.
	named, _, _ := strings.Cut(name, ".")
	if _, err := topic.ParseDir(name); err == nil {
		named = name
	}
	d.beginPartition(named)
	d.overlayMemory(path, partitionOf(name))
	entries = d.withoutReplaced(path, entries)
	if d.records {
		d.decided = newDecisions()
		for _, e := range sortedFiles(entries) {
			n, ok := segmentName(e.Name())
			if !ok || n.Kind != segment.KindLog || n.Suffix != segment.SuffixNone && n.Suffix != segment.SuffixSwap {
				continue
			}
			if err := d.decide(filepath.Join(path, e.Name())); err != nil {
				d.decided = nil // the error is reported when the file is printed
				break
			}
		}
		if d.decided != nil {
			d.lastStable = d.decided.lastStable()
		}
	}
	return d.files(path, entries)
}

// withoutReplaced reports and leaves out the files of an unfinished compaction that are no part of
// the log, so that no record is printed twice.
func (d *dumper) withoutReplaced(path string, entries []fs.DirEntry) []fs.DirEntry {
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		n, ok := segment.ParseName(e.Name())
		return ok && (n.Suffix == segment.SuffixCleaned || n.Suffix == segment.SuffixSwap)
	}) {
		return entries
	}
	listing, err := segment.List(d.fs, path)
	if err != nil { // all files are printed, with their errors
		return entries
	}
	return slices.DeleteFunc(slices.Clone(entries), func(e fs.DirEntry) bool {
		n, ok := segment.ParseName(e.Name())
		file := filepath.Join(path, e.Name())
		unused := ok && n.Kind != segment.KindSnapshot && n.Suffix != segment.SuffixDeleted &&
			!slices.ContainsFunc(listing.Segments, func(f segment.SegmentFiles) bool { return f.Paths[n.Kind] == file })
		if unused {
			d.skipped(file, "an unfinished compaction leaves it out of the log; name the file to print it")
		}
		return unused
	})
}

// files prints the files of a directory, and reports those that it skips.
func (d *dumper) files(path string, entries []fs.DirEntry) error {
	for _, e := range sortedFiles(entries) {
		file := filepath.Join(path, e.Name())
		show := d.fileDumper(e.Name())
		if show == nil {
			d.skipped(file, "none of the files that dump knows")
			continue
		}
		err := d.shown(show(file))
		switch {
		case errors.Is(err, ui.ErrOutput):
			return err
		case errors.Is(err, fs.ErrNotExist):
			d.skipped(file, "it is gone: the directory is in use")
		case err != nil:
			d.report(err)
		}
	}
	return nil
}

// skipped reports a file that is not printed.
func (d *dumper) skipped(path, reason string) {
	d.Out.File(path)
	d.Out.Begin("skipped")
	d.Out.String("skipped", reason)
	d.Out.End()
}

// sortedFiles returns the files of a directory: the segments in the order of the log, each
// with its indexes, then all others by name.
func sortedFiles(entries []fs.DirEntry) []fs.DirEntry {
	files := slices.DeleteFunc(slices.Clone(entries), fs.DirEntry.IsDir)
	slices.SortStableFunc(files, func(a, b fs.DirEntry) int {
		m, mOK := segmentName(a.Name())
		n, nOK := segmentName(b.Name())
		switch {
		case mOK && nOK:
			return cmp.Or(cmp.Compare(m.Offset, n.Offset), cmp.Compare(m.Suffix, n.Suffix), cmp.Compare(m.Kind, n.Kind))
		case mOK:
			return -1
		case nOK:
			return 1
		}
		return cmp.Compare(a.Name(), b.Name())
	})
	return files
}
