package verify

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// epochCheck compares the leader epochs of batches with those of the file.
type epochCheck struct {
	entries  []checkpoint.EpochEntry // nil: unknown
	guessed  bool                    // the last entry is from a batch above the recovery point, not from the file
	last     int32                   // epoch of the previous batch
	reported [2]int32                // wrong and right epoch of the last finding, to report consecutive batches once
}

// readEpochs reads the file of leader epochs.
func (v *verifier) readEpochs() error {
	f, err := v.src.ReadEpochs()
	switch e, disorder := f.OutOfOrder(); {
	case err != nil:
		return err
	case errors.Is(f.Err, fs.ErrNotExist):
		if slices.ContainsFunc(v.walk.Listing.Segments, func(f segment.SegmentFiles) bool { return f.Size > 0 }) {
			v.addFinding(finding(storage.SeverityNote, storage.FindingEpochs, f.Path, -1, -1, "there is no file of leader epochs: they are compared with each other only"))
		}
	case f.Err != nil:
		v.addFinding(finding(storage.SeverityDamage, storage.FindingEpochs, f.Path, -1, -1, f.Err.Error()))
	case disorder:
		v.addFinding(finding(storage.SeverityDamage, storage.FindingEpochs, f.Path, -1, e.Start, fmt.Sprintf("epoch %d from offset %d is out of order", e.Epoch, e.Start)))
	default:
		if v.epochs.entries = f.Entries; f.Refused != nil {
			v.addFinding(finding(storage.SeverityWarning, storage.FindingEpochs, f.Path, -1, -1, f.Refused.Error()))
		}
	}
	return nil
}

// check compares the leader epoch of a batch with the known epochs of the partition. Before the
// first of them it only checks that epochs do not decrease.
func (c *epochCheck) check(v *verifier, b batch.Batch, at position) {
	epoch, before := b.LeaderEpoch(), c.last
	if epoch == batch.None { // AppendReplica stores such a batch anywhere, and readers accept it.
		return
	}
	c.last = epoch
	n := len(c.entries)
	if n > 0 && b.BaseOffset() >= v.point && epoch > c.entries[n-1].Epoch && b.BaseOffset() >= c.entries[n-1].Start {
		// Above the recovery point an epoch may be missing in the file. Recovery adds it.
		c.entries = append(c.entries[:n:n], checkpoint.EpochEntry{Epoch: epoch, Start: b.BaseOffset()})
		c.guessed = true
		return
	}
	// An epoch begins with a batch, except for the first one of a log whose start was deleted
	// inside a batch. So compare with the last offset of the batch.
	i := n
	for i > 0 && c.entries[i-1].Start > b.LastOffset() {
		i--
	}
	switch {
	case c.guessed && i == n && n > 1 && epoch == c.entries[n-2].Epoch:
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingEpochs, "the batch has leader epoch %d after one with epoch %d", epoch, c.entries[n-1].Epoch))
		c.entries, c.guessed = c.entries[:n-1], false
	case i > 0 && epoch != c.entries[i-1].Epoch:
		c.reportWrong(v, at, epoch, c.entries[i-1].Epoch, "%s says %d", checkpoint.LeaderEpochFile, c.entries[i-1].Epoch)
		c.last = before
	case i == 0 && n > 0 && epoch > c.entries[0].Epoch:
		c.reportWrong(v, at, epoch, c.entries[0].Epoch, "epoch %d begins later", c.entries[0].Epoch)
		c.last = before
	case epoch < before:
		c.reportWrong(v, at, epoch, before, "one before it has epoch %d", before)
	default:
		c.reported = [2]int32{}
	}
}

// reportWrong reports a wrong epoch, once for consecutive batches.
func (c *epochCheck) reportWrong(v *verifier, at position, epoch, right int32, format string, args ...any) {
	if pair := [2]int32{epoch, right}; c.reported != pair {
		c.reported = pair
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingEpochs, "the batch has leader epoch %d, "+format, append([]any{epoch}, args...)...))
	}
}

// finish compares the epochs with the log end.
func (c *epochCheck) finish(v *verifier, end int64) {
	if n := len(c.entries); n > 0 && c.entries[n-1].Start > end {
		severity := storage.SeverityNote
		if v.src.Clean {
			severity = storage.SeverityDamage
		}
		v.addFinding(finding(severity, storage.FindingEpochs, filepath.Join(v.src.Dir, checkpoint.LeaderEpochFile), -1, c.entries[n-1].Start,
			fmt.Sprintf("epoch %d begins at offset %d, after the log end %d", c.entries[n-1].Epoch, c.entries[n-1].Start, end)))
	}
}

// checkHead checks that no segments are missing at the start of the log. It uses the recorded log
// start and the first leader epoch, which moves up with it.
func (v *verifier) checkHead() {
	if len(v.walk.Listing.Segments) == 0 || v.memory != nil {
		return
	}
	p, first := &v.src.Points, v.walk.Listing.Segments[0]
	if p.LogStart < first.Base && !v.src.Clean && v.vo.LogStart != nil {
		// Retention may have raised it meanwhile, even beyond the end of the listed segments.
		p.LogStart = min(v.vo.LogStart(), first.Base)
	}
	if p.LogStart >= first.Base {
		return
	}
	start := v.src.Start(first.Base, v.epochs.entries)
	f := finding(storage.SeverityDamage, storage.FindingOffsets, first.Paths[segment.KindLog], -1, start, "")
	switch {
	case start >= first.Base:
		return
	case v.src.Gaps.OwnTier:
		f.Severity = storage.SeverityNote
		f.Text = fmt.Sprintf("the offsets from %d to %d are not on this disk, because the topic uses tiered storage", start, first.Base-1)
	case v.src.Before(first.Base) == logscan.GapRemote:
		f.Severity = storage.SeverityWarning
		f.Text = fmt.Sprintf("the log starts at offset %d, and the first segment at %d: what lies between is in the remote store if the topic has tiered storage, else it is lost", start, first.Base)
	case start == p.LogStart:
		f.Text = fmt.Sprintf("the log starts at offset %d: those from there to %d are missing", start, first.Base-1)
	default:
		f.Text = fmt.Sprintf("the leader epochs begin at offset %d: those from there to %d are missing", start, first.Base-1)
	}
	v.addFinding(f)
}
