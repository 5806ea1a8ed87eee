package pipeline

// Counts has the totals of a State.
type Counts struct {
	In          int64 // input records
	Offsets     int64 // input records below the committed offsets
	Committed   int64 // output records at ReadCommitted
	Uncommitted int64 // output records at ReadUncommitted
	Lost        int64 // input records without an output record at ReadCommitted
	Doubled     int64 // additional output records of the same input record
	GivenUp     int   // attempts that were aborted or refused, by the notes
	Acked       int   // attempts whose commit was acknowledged, by the notes
}

// Count returns the totals.
func (l *State) Count(notes []Note) (c Counts) {
	seen := map[Source]bool{}
	for n := range l.Input {
		c.In += l.Input[n]
		c.Offsets += l.Offsets[n]
	}
	for i := range l.Outputs {
		o := &l.Outputs[i]
		c.Committed += int64(len(o.Committed))
		c.Uncommitted += int64(len(o.Uncommitted))
		for _, f := range o.Committed {
			if seen[f.Source] {
				c.Doubled++
			}
			seen[f.Source] = true
		}
	}
	c.Lost = c.In - int64(len(seen))
	for _, n := range notes {
		switch n.Kind {
		case GivesUp, Refused:
			c.GivenUp++
		case Committed:
			c.Acked++
		}
	}
	return c
}
