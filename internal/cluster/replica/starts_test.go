package replica

import (
	"testing"

	"github.com/oncelog/oncelog"
)

// queueTerm is a term that counts the proposals for which the store has not waited yet.
type queueTerm struct {
	*term
	queued, longest int
}

func (q *queueTerm) Propose(entry []byte) (func() (uint64, error), error) {
	index, err := q.commit(entry)
	q.queued++
	q.longest = max(q.longest, q.queued)
	return func() (uint64, error) { q.queued--; return index, err }, nil
}

// An append is committed after all earlier proposals, so a removal must not propose all its starts at once.
// Nor must it take a round trip for each.
func TestDeleteRecords_ProposesStartsInGroups(t *testing.T) {
	run(t, 1, func(c *cluster) {
		const partitions = 600
		q := &queueTerm{term: c.nodes[0].elect()}
		s := must(c.nodes[0].Promote(ctx, q.term.term, q))
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: partitions, Cleanup: oncelog.CleanupDelete}))
		var deletions []oncelog.Deletion
		for i := range int32(partitions) {
			tp := oncelog.TopicPartition{Topic: "t", Index: i}
			c.fill(s, tp, 1)
			deletions = append(deletions, oncelog.Deletion{Partition: tp, Below: 1})
		}
		before := len(c.entries)
		for _, d := range s.DeleteRecords(ctx, deletions) {
			want(d.Err == nil && d.Start == 1, "a deletion returns %+v", d)
		}
		want(len(c.entries)-before == partitions, "%d starts are committed", len(c.entries)-before)
		want(q.longest >= 100 && q.longest <= partitions/2, "%d starts are proposed at once", q.longest)
	})
}
