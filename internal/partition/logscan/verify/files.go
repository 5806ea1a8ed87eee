package verify

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// readFiles checks the files in the directory that are not segments.
func (v *verifier) readFiles() error {
	entries, err := v.src.FS.ReadDir(v.src.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		text := fileText(e)
		if n, ok := segment.ParseName(e.Name()); text == "" && ok && n.Kind != segment.KindLog && n.Kind != segment.KindSnapshot && !v.hasSegment(n.Offset) {
			text = "an index without its log; opening the log removes it"
		}
		if text != "" {
			v.addFinding(finding(storage.SeverityNote, storage.FindingFile, filepath.Join(v.src.Dir, e.Name()), -1, -1, text))
		}
		if err := CheckFile(v.src.FS, v.src.Dir, e.Name()); err != nil {
			v.addFileFlaw(e.Name(), err)
		}
	}
	if err := v.readEpochs(); err != nil {
		return err
	}
	path := filepath.Join(v.src.Dir, checkpoint.PartitionMetadataFile)
	b, err := vfs.ReadFile(v.src.FS, path, logscan.SmallFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		_, err = checkpoint.ReadPartitionMetadata(b)
		if refused := checkpoint.CheckPartitionMetadata(b); err == nil && refused != nil {
			v.addFinding(finding(storage.SeverityWarning, storage.FindingFile, path, -1, -1, refused.Error()))
		}
	}
	if bad := (*checkpoint.FormatError)(nil); errors.As(err, &bad) {
		v.addFinding(finding(storage.SeverityDamage, storage.FindingFile, path, -1, -1, err.Error()))
		return nil
	}
	return err
}

// addFileFlaw reports a small file that the log can do without.
func (v *verifier) addFileFlaw(name string, err error) {
	row, severity := layout.Partition.Find(name), storage.SeverityWarning
	if row.Holds == layout.Derived { // Such a file may never be synced, so a power loss explains its damage.
		severity = storage.SeverityNote
	}
	v.addFinding(finding(severity, storage.FindingFile, filepath.Join(v.src.Dir, name), -1, -1, fmt.Sprintf("%v. %s", err, row.PlainLoss())))
}

// CheckFile returns what is wrong with one of oncelog's small files in the directory of a partition, or why it cannot
// be read. It returns nil for a missing file, and for one that it has no check for.
func CheckFile(fsys vfs.FS, dir, name string) (err error) {
	var content []byte
	switch path := filepath.Join(dir, name); name {
	case layout.Compacted:
		_, err = logscan.ReadRewritten(fsys, dir)
	case layout.LogPoints:
		_, err = logdir.ReadPoints(fsys, dir)
	case layout.Idle:
		if content, err = vfs.ReadFile(fsys, path, logscan.SnapshotMax); err == nil {
			_, err = producerstate.ReadIdle(content)
		}
	case layout.Cleaned:
		if content, err = vfs.ReadFile(fsys, path, cleaner.ProgressBytesMax); err == nil {
			_, _, err = cleaner.ReadProgress(content)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (v *verifier) hasSegment(base int64) bool {
	return slices.ContainsFunc(v.walk.Listing.Segments, func(f segment.SegmentFiles) bool { return f.Base == base })
}

// fileText describes a file that does not belong to the log, or returns "".
func fileText(e fs.DirEntry) string {
	name := e.Name()
	parsed, ours := segment.ParseName(name)
	_, unacked := segment.ParseUnackedCut(name)
	switch {
	case e.IsDir() && strings.HasPrefix(name, logscan.KeptPrefix):
		return "what a repair took away; its README says how to put it back"
	case e.IsDir():
		return "a directory, which belongs to no log"
	case ours && parsed.Suffix == segment.SuffixSwap:
		return "part of an unfinished compaction; opening the log completes or undoes it"
	case ours && parsed.Suffix != segment.SuffixNone, name == segment.PreparedName:
		return "left over; opening the log removes it"
	case ours, layout.Partition.Has(name):
		return ""
	case layout.Partition.IsUnfinished(name), strings.HasSuffix(name, "index.tmp"), strings.HasSuffix(name, ".snapshot.tmp"):
		return "an unfinished write; it is never read"
	case unacked:
		return "a temporary copy of appends that a crash interrupted"
	case strings.HasSuffix(name, ".cut"):
		return "a torn tail that a recovery cut and kept"
	}
	return "belongs to no log"
}

// conclude compares the log end with the recorded points, and adds the findings that depend on
// whether the partition was compacted.
func (v *verifier) conclude(e *logscan.End) {
	r, end := &v.report, e.Offset
	r.LogEnd = max(end, e.Start)
	for _, m := range e.Missing {
		f := finding(storage.SeverityDamage, m.Kind, m.File, m.Pos, m.Offset, m.Err.Error())
		if m.Kind == storage.FindingPoints {
			f = finding(storage.SeverityDamage, m.Kind, v.src.Dir, -1, m.Until, beyondText("recovery point", m.Until, end, "what lies between is lost"))
		}
		v.addFinding(f)
	}
	if point := v.src.Points.RecoveryPoint; e.PointBeyond {
		v.addFinding(finding(storage.SeverityNote, storage.FindingPoints, v.src.Dir, -1, point, beyondText("recovery point", point, end, "recovery corrects it")))
	}
	if !v.follow.unsure {
		v.concludePoints(end)
		v.epochs.finish(v, end)
		v.concludeSnapshots(end)
	}
	v.resolveGap(end == v.src.Points.RecoveryPoint) // The point then confirms the offset of the last batch.
	for _, f := range v.excused {
		if !v.compacted {
			v.addFinding(f)
		}
	}
	r.Compacted = v.compacted
}

// concludePoints compares the other recorded points with the log end.
func (v *verifier) concludePoints(end int64) {
	p := v.src.Points
	severity, text := storage.SeverityNote, "recovery corrects it"
	if v.src.Clean {
		severity, text = storage.SeverityDamage, "what lies between is lost"
	}
	if p.HighWatermark > end {
		v.addFinding(finding(severity, storage.FindingPoints, v.src.Dir, -1, p.HighWatermark, beyondText("high watermark", p.HighWatermark, end, text)))
	}
	if p.LogStart <= end {
		return
	}
	switch {
	case !v.src.IsStartUnreached():
		severity, text = max(severity, storage.SeverityWarning), "opening the log deletes all of it"
	case v.report.Batches > 0:
		severity, text = storage.SeverityDamage, "the partition is refused until that entry is corrected"
	default: // The entry may be that of a deleted topic with the same name.
		severity, text = storage.SeverityWarning, "the log has no records, and continues at that start"
	}
	v.addFinding(finding(severity, storage.FindingPoints, v.src.Dir, -1, p.LogStart, beyondText("log start", p.LogStart, end, text)))
}

// beyondText describes a recorded point after the log end.
func beyondText(what string, point, end int64, effect string) string {
	return fmt.Sprintf("the recorded %s is %d, the log ends at %d: %s", what, point, end, effect)
}

// concludeSnapshots checks that the producer state at the log end is known.
func (v *verifier) concludeSnapshots(end int64) {
	newest, first := v.replay.newest, v.first()
	switch {
	case v.memory != nil || end == 0:
	case newest < 0 && first > 0 && v.replay.removed:
	case newest < 0 && first > 0:
		v.addFinding(finding(storage.SeverityDamage, storage.FindingSnapshot, v.src.Dir, -1, end,
			fmt.Sprintf("there is no usable snapshot and the log before offset %d is gone: sequences and epochs of its producers are lost", first)))
	case newest < 0 && v.src.Clean && v.report.Batches > 0:
		v.addFinding(finding(storage.SeverityWarning, storage.FindingSnapshot, v.src.Dir, -1, end,
			"there is no snapshot: Kafka would forget all producers, oncelog replays the log"))
	case newest < end && v.src.Clean && newest >= 0:
		v.addFinding(finding(storage.SeverityDamage, storage.FindingSnapshot, v.walk.Listing.SnapshotPath(newest), -1, newest,
			fmt.Sprintf("a clean stop leaves a snapshot at the log end, which is %d; the newest is of offset %d", end, newest)))
	}
}
