package journal

import "slices"

// proofs has the references of the durable runs that no later run proves yet, oldest first. Recovery takes damage in
// such a run for a torn write, and cuts its batches. flushMu guards it.
type proofs []awaitedProof

// awaitedProof stands for adjacent references of one member in one run.
type awaitedProof struct {
	handle   *Handle
	sequence uint64 // of the run
	next     int64  // the offset after the last batch
}

// advance reports to the members what a run proves that has become durable, and adds the references of that run.
func (p *proofs) advance(h *runHeader, run []entry) {
	list, proven := *p, 0
	for proven < len(list) && h.proves(list[proven].sequence) {
		list[proven].handle.writer.Proven(list[proven].next)
		proven++
	}
	list = slices.Delete(list, 0, proven)
	for i := range run {
		e := &run[i]
		if e.frame.Kind != KindReference || e.handle.writer == nil {
			continue
		}
		isContinued := i+1 < len(run) && run[i+1].handle == e.handle && run[i+1].frame.Kind == KindReference
		if !isContinued {
			list = append(list, awaitedProof{handle: e.handle, sequence: h.sequence, next: e.frame.Next})
		}
	}
	*p = list
}

// forget removes the references of a member that leaves.
func (p *proofs) forget(h *Handle) {
	*p = slices.DeleteFunc(*p, func(a awaitedProof) bool { return a.handle == h })
}
