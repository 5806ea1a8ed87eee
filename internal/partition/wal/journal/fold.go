package journal

import "fmt"

// Folded is what the frames of one partition amount to after all truncations.
type Folded struct {
	// Frames has the frames of KindBytes and KindReference that no truncation removed, in
	// order. A frame that a truncation cut in two is shortened. Writing them at their
	// positions, in this order, gives the log; it can be repeated.
	Frames []Frame
	// TruncatedTo is the lowest offset that the partition was truncated to, -1 if it was not.
	// The recovery point is not above it, and from there on the segments are valid only where
	// Frames have the same bytes.
	TruncatedTo int64
	// Next is the end offset of the partition according to the journal: after its last frame,
	// or where it was truncated to.
	Next int64
}

// Fold applies the truncations of each partition to its frames. It returns a *DamageError if a
// truncation does not fit the frames before it.
func (c *Contents) Fold() (map[Key]Folded, error) {
	folded := make(map[Key]Folded)
	for i := range c.Frames {
		f := &c.Frames[i]
		if f.Kind == KindLost {
			continue
		}
		p, ok := folded[f.Key()]
		if !ok {
			p.TruncatedTo = -1
		}
		if err := p.apply(f); err != nil {
			return nil, &DamageError{File: c.file.Name(), Pos: f.at, Reason: err.Error()}
		}
		folded[f.Key()] = p
	}
	return folded, nil
}

// apply adds the next frame of the partition.
func (p *Folded) apply(f *Frame) error {
	p.Next = f.Next
	if f.Kind != KindTruncation {
		p.Frames = append(p.Frames, *f)
		return nil
	}
	if p.TruncatedTo < 0 || f.First < p.TruncatedTo {
		p.TruncatedTo = f.First
	}
	for n := len(p.Frames); n > 0; n-- {
		last := &p.Frames[n-1]
		if last.Next <= f.First {
			break
		}
		if last.First >= f.First {
			p.Frames = p.Frames[:n-1]
			continue
		}
		if !last.shorten(f.First, f.Segment, f.Pos) {
			return fmt.Errorf("a truncation to offset %d at position %d of segment %d goes through a batch", f.First, f.Pos, f.Segment)
		}
	}
	return nil
}
