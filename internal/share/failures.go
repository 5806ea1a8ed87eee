package share

import (
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

const (
	// failureBytesMax is how much of a handler's error a letter has.
	failureBytesMax = 1024
	// storedFailuresBytesMax limits the errors in one record of the state topic. Further ones are only in memory.
	storedFailuresBytesMax = 64 << 10
)

// NoteFailure keeps the error of a delivery for the record's letter, if the delivery is the last one or the caller
// is about to reject the record. The error is stored with the acknowledgement that follows.
func (p *Partition) NoteFailure(h Held, failure error, reject bool) {
	text := failure.Error()
	p.adjust(func() {
		count := p.window.Delivery(h)
		givenUp := reject || count >= p.rules.DeliveryLimit
		if count == 0 || !givenUp || !p.rules.DeadLetters {
			return
		}
		p.setFailure(h.Offset, strings.Clone(strings.ToValidUTF8(text[:min(len(text), failureBytesMax)], "")))
		p.newFailures = append(p.newFailures, h.Offset)
	})
}

func (s *state) setFailure(offset int64, text string) {
	if s.failures == nil {
		s.failures = map[int64]string{}
	}
	s.failures[offset] = text
}

// pruneFailures forgets the errors of the records that are done.
func (s *state) pruneFailures() {
	maps.DeleteFunc(s.failures, func(offset int64, _ string) bool { return s.window.Done(offset) })
}

// failureOf returns the error that NoteFailure has kept for a record, or "".
func (p *Partition) failureOf(offset int64) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failures[offset]
}

// unsavedFailuresLocked returns the errors for the next record of the state topic: all for a snapshot, and otherwise
// the new ones.
func (p *Partition) unsavedFailuresLocked() (list []staterecord.Failure) {
	offsets := p.newFailures
	p.newFailures = nil
	if p.needsSnapshot {
		p.pruneFailures()
		offsets = slices.Sorted(maps.Keys(p.failures))
	}
	size := 0
	for _, offset := range offsets {
		text := p.failures[offset]
		size += staterecord.FailureOverhead + len(text)
		if size > storedFailuresBytesMax {
			break
		}
		list = append(list, staterecord.Failure{Offset: offset, Text: text})
	}
	return list
}
