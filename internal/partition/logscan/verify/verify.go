// Package verify checks that the files of a partition agree with each other. It visits the walk of
// package logscan, which finds the batches, the damage between them and the log end, and adds the
// checks that opening a log does not make: of indexes, producer snapshots, leader epochs and
// records. It writes nothing.
package verify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// Partition checks a partition at rest; log.Verify describes it.
func Partition(ctx context.Context, s logscan.Source, o storage.VerifyOptions) (storage.VerifyReport, error) {
	return Watch(ctx, s, o, nil)
}

// Watch does the same as Partition, and passes the whole batches to each, in order. A batch is valid until each
// returns.
func Watch(ctx context.Context, s logscan.Source, o storage.VerifyOptions, each func(batch.Batch)) (storage.VerifyReport, error) {
	v := newVerifier(ctx, s, o)
	v.each = each
	v.walk.Gone = v.deletedMeanwhile
	for _, step := range []func() error{v.overlay, v.list, v.readFiles, v.run} {
		if err := step(); err != nil {
			return v.report, fmt.Errorf("verify %s: %w", s.Partition, err)
		}
	}
	return v.report, nil
}

// Running checks the files of an open log up to its end, and compares its state in memory with
// a replay.
func Running(ctx context.Context, s logscan.Source, m Memory) (storage.VerifyReport, error) {
	v := newVerifier(ctx, s, storage.VerifyOptions{})
	v.walk.Listing, v.epochs.entries, v.memory = m.Listing, m.Epochs, &m
	err := v.run()
	return v.report, err
}

// Memory is the state of an open log at one moment.
type Memory struct {
	Listing   *segment.Listing // segments with the sizes of their batches, and snapshots
	Epochs    []checkpoint.EpochEntry
	Producers []byte // a snapshot at End
	End       int64
}

// overlay makes the verifier read the log as it will be after recovery, which writes the contents
// of journal and write buffer to the segments.
func (v *verifier) overlay() (err error) {
	if v.src, err = v.src.Overlay(); v.foreign(err) {
		v.src.Pieces, v.src.Journaled = nil, false
		return nil
	}
	return err
}

// foreign reports whether an error is about another program that wrote to the log, and adds a
// finding.
func (v *verifier) foreign(err error) bool {
	other, ok := errors.AsType[*storage.ForeignWriterError](err)
	if ok {
		v.addFinding(finding(storage.SeverityDamage, storage.FindingMemory, other.File, other.Pos, other.Offset,
			"another program wrote where oncelog keeps a batch that is not in its segment yet: "+other.Reason))
	}
	return ok
}

// list lists the directory. It tries again if files are removed meanwhile.
func (v *verifier) list() (err error) {
	const tries = 20
	for try := 1; ; try++ {
		v.walk.Listing, err = segment.List(v.src.FS, v.src.Dir)
		if v.src.Clean || try == tries || !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if _, e := v.src.FS.Stat(v.src.Dir); e != nil {
			return err
		}
	}
}

// verifier is one check of a partition, and the Visitor of its walk. Not safe for concurrent use.
type verifier struct {
	ctx    context.Context
	src    logscan.Source
	vo     storage.VerifyOptions
	each   func(batch.Batch) // may be nil
	report storage.VerifyReport

	walk   logscan.Walk
	point  int64   // below this offset everything must be consistent
	memory *Memory // nil: not an open log

	follow  follow
	indexes *indexCheck // of the current segment
	epochs  epochCheck
	records recordCheck
	replay  replay

	compacted bool              // known from the options, or detected
	excused   []storage.Finding // findings that are damage unless the partition turns out to be compacted
	least     storage.Severity  // when the report is full: all its findings are at least this severe
}

func newVerifier(ctx context.Context, s logscan.Source, o storage.VerifyOptions) *verifier {
	if o.FindingsMax <= 0 {
		o.FindingsMax = storage.DefaultFindingsMax
	}
	s.Gaps.Compacted = s.Gaps.Compacted || o.Compacted
	v := &verifier{ctx: ctx, src: s, vo: o, point: s.Durable(), compacted: s.Gaps.Compacted}
	v.walk = logscan.Walk{Source: &v.src, Visitor: v}
	v.epochs.last = batch.None
	v.report.Partition = s.Partition
	return v
}

// run walks the segments and completes the report.
func (v *verifier) run() error {
	v.checkHead()
	v.start()
	end, err := v.walk.Run()
	if v.foreign(err) {
		end.Offset, v.follow.unsure = v.follow.next, true
	} else if err != nil {
		return err
	}
	v.reportCuts(&end)
	if err := v.replay.finish(v, end.Offset); err != nil {
		return err
	}
	v.conclude(&end)
	return nil
}

// severityAt returns the severity of an inconsistency at offset: damage below the recovery point,
// otherwise as given.
func (v *verifier) severityAt(offset int64, otherwise storage.Severity) storage.Severity {
	if offset < v.point {
		return storage.SeverityDamage
	}
	return otherwise
}

// addFinding adds a finding.
func (v *verifier) addFinding(f storage.Finding) {
	switch f.Severity {
	case storage.SeverityDamage:
		v.report.Damage++
	case storage.SeverityWarning:
		v.report.Warnings++
	default:
		v.report.Notes++
	}
	kept := v.report.Findings
	if len(kept) < v.vo.FindingsMax {
		v.report.Findings = append(kept, f)
		return
	}
	// Replace a less severe one, so that many notes do not hide damage.
	if f.Severity <= v.least {
		return
	}
	least := slices.IndexFunc(kept, func(k storage.Finding) bool { return k.Severity < f.Severity })
	if least < 0 {
		v.least = f.Severity
		return
	}
	v.report.Findings = append(slices.Delete(kept, least, least+1), f)
}

// findUnlessCompacted adds a finding that is normal in a compacted partition.
func (v *verifier) findUnlessCompacted(f storage.Finding) {
	if v.src.Gaps.None() {
		v.addFinding(f)
		return
	}
	if !v.compacted && len(v.excused) < v.vo.FindingsMax {
		v.excused = append(v.excused, f)
	}
}

// finding returns a Finding. pos and offset are -1 if they do not apply.
func finding(s storage.Severity, kind, file string, pos, offset int64, text string) storage.Finding {
	return storage.Finding{Severity: s, Kind: kind, File: file, Pos: pos, Offset: offset, Text: text}
}
