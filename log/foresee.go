package log

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// forecast has the frames that the Raft log of a member has taken and that are not committed or applied yet. They
// follow each other without a gap. Only the caller of Foresee uses it.
type forecast []loggedFrame

type loggedFrame struct {
	first, next int64 // offsets
	before      int64 // the bytes of the earlier frames, counted from any start
	size        int64
}

// Foresee returns where the batches of a frame are, or will be once they are applied. One goroutine calls it for the
// frames of the log in the order in which they are logged. If it leaves some out, the places are unknown until the log
// has reached the frames after them. The result is only a guess, because the segment may be rolled first.
func (in inside) Foresee(batches []byte) (segment, pos int64, isKnown bool) {
	l := in.Of
	first, next, isWhole := offsetsOf(batches)
	if !isWhole || l.journal() == nil {
		return 0, 0, false
	}
	from := l.front.JournalEnd()
	frame := l.forecast.add(first, next, int64(len(batches)), from.Next)
	v := l.view.Load()
	if base := v.segments[max(v.find(first), 0)].Base; base != from.Segment {
		from = frontier.Position{Segment: base, Next: base}
	}
	i, found := slices.BinarySearchFunc(l.forecast, from.Next, func(f loggedFrame, offset int64) int { return cmp.Compare(f.first, offset) })
	if !found {
		return 0, 0, false
	}
	return from.Segment, from.Pos + frame.before - l.forecast[i].before, true
}

// add adds a frame and returns it. It drops the frames below an offset, and all others if the new one does not follow
// them.
func (f *forecast) add(first, next, size, reached int64) loggedFrame {
	list, frame := *f, loggedFrame{first: first, next: next, size: size}
	if n := len(list); n > 0 && list[n-1].next == first {
		frame.before = list[n-1].before + list[n-1].size
	} else {
		list = list[:0]
	}
	for len(list) > 0 && list[0].next <= reached {
		list = list[1:]
	}
	*f = append(list, frame)
	return frame
}

// offsetsOf returns the first offset of some batches and the offset after them, unless they are not whole batches.
func offsetsOf(batches []byte) (first, next int64, isWhole bool) {
	for rest := batches; len(rest) > 0; {
		b, err := batch.Parse(rest)
		if err != nil {
			return 0, 0, false
		}
		if len(rest) == len(batches) {
			first = b.BaseOffset()
		}
		next, rest = b.NextOffset(), rest[len(b):]
	}
	return first, next, len(batches) > 0
}
