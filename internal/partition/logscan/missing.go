package logscan

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Missing is damage that shows only in other files than the segments.
type Missing struct {
	*Damage
	Kind  string // which file shows it: storage.FindingPoints, FindingMemory or FindingOffsets
	Until int64  // the log reached this offset; 0: unknown
}

// addMissing records that the log ends before an offset.
func (w *Walk) addMissing(kind string, until int64, cause error) {
	end := max(w.end.Start, w.end.Offset)
	d := NewDamage(w.files, w.at.Pos, end, -1, cause)
	if d.File == "" {
		d.File = w.Source.logPath(end)
	}
	w.end.Missing = append(w.end.Missing, Missing{d, kind, until})
}

// checkPoint finds a log that ends below its recovery point: the missing records were on the
// device once, and their offsets would be assigned again.
//
// The recovery point alone proves the loss if the log was closed cleanly, or if a checksum shows that oncelog has
// recorded it. Any other point can be wrong, because Kafka does not record a truncation at once. Then it is damage only
// if another file of the log knows of the missing offsets.
func (w *Walk) checkPoint() (err error) {
	start, end, point := w.end.Start, max(w.end.Start, w.end.Offset), w.Source.Points.RecoveryPoint
	if point <= end {
		return nil
	}
	witness := "it was closed there"
	if w.Source.Member {
		witness = "its recovery point has a checksum"
	} else if !w.Source.Clean && w.Source.Reached >= point {
		witness = "oncelog has recorded that"
	} else if !w.Source.Clean {
		if witness, err = w.evidenceBeyond(end, point); witness == "" {
			w.end.PointBeyond = true
			return err
		}
	}
	readable := "nothing of it is readable"
	if start < end {
		readable = fmt.Sprintf("offsets %d to %d are readable", start, end-1)
	}
	w.addMissing(storage.FindingPoints, point,
		fmt.Errorf("the log ends here, but was on the device up to offset %d (%s); %s; put back what is missing", point, witness, readable))
	return nil
}

// checkJournal finds a log that ends before the journal says, although all of that was
// acknowledged. The overlay shows the bytes that the journal has itself, so what is missing is a
// large batch that it only refers to, or something before it.
func (w *Walk) checkJournal() {
	if s, end := w.Source, max(w.end.Start, w.end.Offset); end < s.Acknowledged() && (s.Journaled || s.Reached > s.Points.RecoveryPoint) {
		w.addMissing(storage.FindingMemory, s.Acknowledged(),
			fmt.Errorf("the journal has offsets up to %d, and the batch at %d is missing or damaged", s.Acknowledged(), end))
	}
}

// errOrphan is the cause of damage where the index of a segment exists and its log file does not.
var errOrphan = errors.New("the segment is missing, its index is there")

// checkOrphans finds the segments of which only index files are left.
func (w *Walk) checkOrphans() {
	segments := w.Listing.Segments
	for _, f := range w.Source.Orphans(w.Listing, w.end.Start, max(w.end.Offset, w.Source.Points.RecoveryPoint)) {
		next := int64(-1)
		if after := slices.IndexFunc(segments, func(s segment.SegmentFiles) bool { return s.Base > f.Base }); after >= 0 {
			next = segments[after].Base
		}
		w.end.Missing = append(w.end.Missing, Missing{Damage: NewDamage(f, 0, f.Base, next, errOrphan), Kind: storage.FindingOffsets})
	}
}

// Orphans returns the index files in [start, end) whose segment is missing, in a log that was
// closed cleanly and may have gaps. Opening the log removes such files, and nothing would show the
// loss afterwards.
func (s *Source) Orphans(listing *segment.Listing, start, end int64) (all []segment.SegmentFiles) {
	if !s.Clean || s.Gaps.None() {
		return nil
	}
	for i, f := range listing.Orphans {
		if f.Base >= start && f.Base < end && (i == 0 || f.Base != listing.Orphans[i-1].Base) {
			f.Paths[segment.KindLog] = s.logPath(f.Base)
			all = append(all, f)
		}
	}
	return all
}

// evidenceBeyond returns which file of the log, other than the segments, knows of offsets between end
// and the recovery point, or "" if none does.
//
// Every program that truncates a log removes its snapshots, so they are evidence in every log.
// Indexes, epochs and the high watermark are evidence only if oncelog was the last to write the log, because
// it lowers the recovery point first. Kafka leaves old entries in the unused space of an index.
func (w *Walk) evidenceBeyond(end, point int64) (string, error) {
	s := w.Source
	for _, at := range w.Listing.Snapshots {
		if at > end && at <= point {
			return filepath.Base(w.Listing.SnapshotPath(at)) + " knows of them", nil
		}
	}
	if !s.isPointOwn() {
		return "", nil
	}
	if s.Points.HighWatermark > end { // a stop leaves no clean mark while another partition is refused
		return "the high watermark knows of them", nil
	}
	if len(w.Listing.Segments) == 0 {
		return "no segment is left", nil
	}
	for _, e := range w.Epochs {
		if e.Start > end && e.Start <= point {
			return checkpoint.LeaderEpochFile + " knows of them", nil
		}
	}
	// Include index files without a segment, which are not in the listing.
	entries, err := s.FS.ReadDir(s.Dir)
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		n, ok := segment.ParseName(e.Name())
		if !ok || e.IsDir() || n.Suffix != segment.SuffixNone || n.Kind == segment.KindLog || n.Kind == segment.KindSnapshot {
			continue
		}
		last, err := s.lastIndexed(n, point)
		if err != nil {
			return "", err
		}
		if last >= end {
			return e.Name() + " knows of them", nil
		}
	}
	return "", nil
}

// lastIndexed returns the greatest offset below the recovery point in an index file, or -1 if
// there is none.
func (s *Source) lastIndexed(n segment.Name, point int64) (int64, error) {
	b, err := vfs.ReadFile(s.FS, filepath.Join(s.Dir, n.String()), SmallFileMax)
	if errors.Is(err, vfs.ErrTooLarge) || errors.Is(err, fs.ErrNotExist) {
		return -1, nil
	}
	if err != nil {
		return -1, err
	}
	switch n.Kind {
	case segment.KindOffsetIndex:
		if e, ok := index.LoadOffset(n.Offset, b, point, math.MaxInt64).Last(); ok {
			return e.Offset, nil
		}
	case segment.KindTimeIndex:
		if e, ok := index.LoadTime(n.Offset, b, point).Last(); ok {
			return e.Offset, nil
		}
	case segment.KindTxnIndex:
		if e, ok := index.LoadTxn(n.Offset, b, point).Last(); ok {
			return e.Last, nil
		}
	}
	return -1, nil
}
