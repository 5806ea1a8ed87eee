package journal

import "sync"

// wakeList has the members whose frontiers have moved, and whose waiters are not woken yet. Waking takes longer
// than all other work for a small append. With many cores it therefore happens after flushMu is unlocked, while the
// next runs start and land, and each release takes its list along. With few cores it happens before, because the
// first writers to return would otherwise start a run without the others. A nil list is empty.
type wakeList struct{ handles []*Handle }

var wakeLists = sync.Pool{New: func() any { return new(wakeList) }}

// wakeLater adds a member to those that the next release wakes. The caller holds flushMu.
func (j *Journal) wakeLater(h *Handle) {
	j.flushMu.AssertHeld()
	if h.moved {
		return
	}
	h.moved = true
	if j.unwoken == nil {
		j.unwoken = wakeLists.Get().(*wakeList)
	}
	j.unwoken.handles = append(j.unwoken.handles, h)
}

// takeUnwoken returns the members that the caller must wake. The caller holds flushMu.
func (j *Journal) takeUnwoken() *wakeList {
	j.flushMu.AssertHeld()
	list := j.unwoken
	if list == nil {
		return nil
	}
	j.unwoken = nil
	for _, h := range list.handles {
		h.moved = false
	}
	return list
}

// wakeNow wakes the members at once. A holder of flushMu calls it before it waits for the disk.
func (j *Journal) wakeNow() { j.takeUnwoken().wake() }

// wake wakes the members. The list must not be used afterwards.
func (l *wakeList) wake() {
	if l == nil {
		return
	}
	for _, h := range l.handles {
		h.member.Wake()
	}
	clear(l.handles)
	l.handles = l.handles[:0]
	wakeLists.Put(l)
}
