package membership

import "slices"

// Upper bounds of what a batch and a record take in the log beside keys and values.
const (
	batchOverhead  = 64
	recordOverhead = 24
)

// Encoded is a record as it is in the log.
type Encoded struct{ Key, Value []byte }

func (e Encoded) bytes() int { return recordOverhead + len(e.Key) + len(e.Value) }

func (g *Group) encode(r Record) Encoded { return Encoded{r.AppendKey(nil, g.Name), r.Encode()} }

// Batches returns the records of the last step, to be appended in this order. There are several
// batches only if one cannot hold the records. They then end where the state is one that the
// group can be loaded from. If a batch would still be too large, all records are in one, so that
// the log refuses the step as a whole.
func (g *Group) Batches() (batches [][]Encoded) {
	if len(g.out.Records) == 0 {
		return nil
	}
	all := make([]Encoded, len(g.out.Records))
	for i, r := range g.out.Records {
		all[i] = g.encode(r)
	}
	most := g.env.Limits.BatchBytes - batchOverhead
	begin, end, bytes := 0, 0, 0 // of the batch that is being filled
	for _, cut := range append(slices.Clip(g.cuts), len(all)) {
		more := 0
		for _, e := range all[end:cut] {
			more += e.bytes()
		}
		if more > most {
			return [][]Encoded{all}
		}
		if bytes+more > most {
			batches, begin, bytes = append(batches, all[begin:end]), end, 0
		}
		end, bytes = cut, bytes+more
	}
	return append(batches, all[begin:])
}

// mayCut notes that the records of the step so far make sense without those that follow.
func (g *Group) mayCut() { g.cuts = append(g.cuts, len(g.out.Records)) }

// batchLeft returns how many bytes of records the last batch of the step can still take.
func (g *Group) batchLeft() int {
	left, records := g.env.Limits.BatchBytes-batchOverhead, g.out.Records
	if n := len(g.cuts); n > 0 {
		records = records[g.cuts[n-1]:]
	}
	for _, r := range records {
		left -= g.encode(r).bytes()
	}
	return left
}

// keyBytes returns what a record with a name in its key takes in the log, without a value.
func (g *Group) keyBytes(name string) int {
	const typeAndLengths = 6
	return recordOverhead + typeAndLengths + len(g.Name) + len(name)
}
