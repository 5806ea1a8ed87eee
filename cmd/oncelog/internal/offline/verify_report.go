package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// verificationSums are sums over all partitions.
type verificationSums struct {
	damage, warnings, notes           int
	segments, batches, records, bytes int64
}

func (s *verificationSums) add(r *log.VerifyReport) {
	s.segments, s.batches, s.records, s.bytes = s.segments+int64(r.Segments), s.batches+r.Batches, s.records+r.Records, s.bytes+r.Bytes
	s.damage, s.warnings, s.notes = s.damage+r.Damage, s.warnings+r.Warnings, s.notes+r.Notes
}

// heldFinding is a finding about a partition, or "" for none.
type heldFinding struct {
	partition string
	log.Finding
}

// heldMax is how many findings are buffered for a table, which has them below the partitions,
// and as many again if they are damage. JSON output buffers none.
const heldMax = 10_000

// partition verifies one partition and prints its row. If it cannot be read completely, the row
// has what was read.
func (v *verification) partition(ctx context.Context, root *fsck.Verifier, dir string, tp topic.Partition) error {
	r, err := root.Partition(ctx, dir, tp, func(n int64) { v.Progress.Add(dir, n) })
	if errors.Is(err, fsck.ErrDeleted) {
		root.Note(log.SeverityNote, filepath.Base(dir), "%v", err)
		return nil
	}
	v.partitions++
	if err != nil {
		v.unfinished++
	}
	v.add(&r)
	v.partitionRow(&r, err == nil)
	root.CheckID(dir, tp)
	slices.SortStableFunc(r.Findings, func(a, b log.Finding) int { return int(b.Severity) - int(a.Severity) })
	for _, f := range r.Findings {
		v.show(partitionTitle(tp), f)
	}
	if kept, all := len(r.Findings), r.Damage+r.Warnings+r.Notes; all > kept {
		v.Progress.Done()
		fmt.Fprintf(v.Stderr, "oncelog: %s: %d more findings are not shown\n", tp, all-kept)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return errStopped
	case v.Out.Failed():
		return ui.ErrOutput
	case err != nil:
		return cannotVerify(dir, err)
	}
	return nil
}

// cannotVerify adds advice and the path to the error of a partition that cannot be read.
func cannotVerify(dir string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return ui.Unreadable(e.Path, err)
	}
	if errors.Is(err, batch.ErrLegacyMagic) {
		return fmt.Errorf("%s: %w; let a Kafka of version 3 rewrite the topic, or copy it to a new one", dir, err)
	}
	return fmt.Errorf("%s: %w", dir, err)
}

// found counts and prints a finding that is not from log.Verify.
func (v *verification) found(partition string, f log.Finding) {
	switch f.Severity {
	case log.SeverityDamage:
		v.damage++
	case log.SeverityWarning:
		v.warnings++
	default:
		v.notes++
	}
	v.show(partition, f)
}

// show prints a finding at once in JSON, and below the partitions in a table.
func (v *verification) show(partition string, f log.Finding) {
	if v.Out.JSON {
		v.findingRow(partition, f)
		return
	}
	v.heldCount++
	if n := len(v.held); n < heldMax || f.Severity == log.SeverityDamage && n < 2*heldMax {
		v.held = append(v.held, heldFinding{partition, f})
	}
}

// showHeld prints the buffered findings, damage first.
func (v *verification) showHeld() {
	slices.SortStableFunc(v.held, func(a, b heldFinding) int { return int(b.Severity) - int(a.Severity) })
	for _, f := range v.held {
		v.findingRow(f.partition, f.Finding)
	}
	if more := v.heldCount - len(v.held); more > 0 {
		fmt.Fprintf(v.Stderr, "oncelog: %d more findings are not shown; -o json shows them\n", more)
	}
}

// directoryRow prints the directory of the following partitions, and whether it was closed
// cleanly.
func (v *verification) directoryRow(dir string, root *fsck.Verifier, partitions int) {
	v.directories++
	w := v.Out
	w.Begin("directory")
	w.String("directory", dir)
	w.Bool("stopped_cleanly", root.Clean())
	w.Int("partitions", int64(partitions))
	w.End()
}

func (v *verification) partitionRow(r *log.VerifyReport, complete bool) {
	w := v.Out
	w.Begin("partition")
	w.String("partition", partitionTitle(r.Partition))
	w.Bool("complete", complete)
	w.Int("segments", int64(r.Segments))
	w.Int("batches", r.Batches)
	w.Int("records", r.Records)
	w.Size("bytes", r.Bytes)
	w.Int("log_start", r.LogStart)
	w.Int("log_end", r.LogEnd)
	w.Int("open", int64(r.Open))
	w.Int("aborted", int64(r.Aborted))
	w.Int("producers", int64(r.Producers))
	w.Int("damage", int64(r.Damage))
	w.Int("warnings", int64(r.Warnings))
	w.Int("notes", int64(r.Notes))
	w.End()
}

func (v *verification) findingRow(partition string, f log.Finding) {
	w := v.Out
	w.Begin("finding")
	w.String("severity", f.Severity.String())
	w.String("about", f.Kind)
	optionalString(w, "partition", partition)
	w.String("path", f.File)
	w.OptionalInt("pos", f.Pos, f.Pos >= 0)
	w.OptionalInt("offset", f.Offset, f.Offset >= 0)
	w.String("text", f.Text)
	w.End()
}

// optionalString adds a text. JSON omits it if it is empty.
func optionalString(w *ui.Output, name, text string) {
	if text == "" {
		w.Object(name, nil)
		return
	}
	w.String(name, text)
}

// summary prints the sums and the verdict.
func (v *verification) summary(ended error) {
	if v.directories == 0 {
		return
	}
	verdict := "sound"
	switch {
	case v.damage > 0:
		verdict = "damaged"
	case v.incomplete || ended != nil:
		verdict = "incomplete" // undamaged as far as it was checked
	}
	w := v.Out
	w.Begin("summary")
	w.String("verdict", verdict)
	w.Int("partitions", int64(v.partitions))
	w.Int("unfinished", int64(v.unfinished))
	w.Int("segments", v.segments)
	w.Int("batches", v.batches)
	w.Int("records", v.records)
	w.Size("bytes", v.bytes)
	w.Int("damage", int64(v.damage))
	w.Int("warnings", int64(v.warnings))
	w.Int("notes", int64(v.notes))
	w.End()
}

// unnamed is the index of a partition whose directory is not named topic-index, such as a copy.
// Its topic is the name of the directory.
const unnamed = -1

// partitionTitle returns the name of a partition for messages.
func partitionTitle(tp topic.Partition) string {
	if tp.Index == unnamed {
		return tp.Topic
	}
	return tp.String()
}
