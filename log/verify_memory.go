package log

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/segment"
)

// overlayPieces makes the verifier read the log as it will be after recovery, which writes the
// contents of journal and write buffer to the segments.
func (v *verifier) overlayPieces() error {
	if v.o.Clean || len(v.o.Pieces)+len(v.o.References) == 0 {
		return nil
	}
	l := &Log{o: v.o, env: &segment.Environment{}}
	err := l.layPieces()
	if other, ok := errors.AsType[*ForeignWriterError](err); ok {
		v.addFinding(finding(SeverityDamage, FindingMemory, other.File, other.Pos, other.Offset,
			"another program wrote where oncelog keeps a batch that is not in its segment yet: "+other.Reason))
		return nil
	}
	if err == nil {
		v.o.FS = l.o.FS
	}
	return err
}

// checkJournaled compares the log end with that in the journal.
func (v *verifier) checkJournaled() {
	end, journaled := v.report.LogEnd, v.o.JournalEnd
	if v.o.Clean || !v.o.Journaled {
		return
	}
	switch {
	case end < journaled:
		v.addFinding(finding(SeverityDamage, FindingMemory, v.o.Dir, -1, end,
			fmt.Sprintf("the journal has records up to offset %d, the log ends at %d", journaled, end)))
	case end > max(journaled, v.o.Points.RecoveryPoint):
		v.addFinding(finding(SeverityNote, FindingMemory, v.o.Dir, -1, max(journaled, v.o.Points.RecoveryPoint),
			fmt.Sprintf("batches up to offset %d are not in the journal: they were not acknowledged, and recovery cuts them", end)))
	}
}
