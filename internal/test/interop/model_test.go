//go:build interop

package interop

import (
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// model is the expected content of a directory: the truth of a broker, and the records
// that the engine has acknowledged since.
type model struct {
	partitions map[topic.Partition]*partitionModel
	// coordinated is set after a coordinator of the engine has written to the state
	// topics. Then only the decoded state of these topics is compared.
	coordinated bool
}

type partitionModel struct {
	leaderEpoch int32 // that new batches must carry
	end         int64
	records     []record // by offset; Committed is filled in by settled
	// held is the first offset of an ongoing transaction that the model does not end, or
	// -1. It limits the last stable offset.
	held int64
	// open has the engine's transactions without a marker.
	open map[batch.Producer]*openTxn
	// aborted has the offsets that read_committed skips.
	aborted map[int64]bool
}

type openTxn struct {
	first   int64
	offsets []int64
}

// newModel returns the model for a truth. The engine continues with the broker's last
// leader epoch, even if the broker appended nothing in it.
func newModel(u *truth) *model {
	m := &model{partitions: make(map[topic.Partition]*partitionModel)}
	for tp, p := range u.partitions {
		q := &partitionModel{
			leaderEpoch: p.LeaderEpoch, end: p.HighWatermark, records: slices.Clone(p.records), held: -1,
			open: make(map[batch.Producer]*openTxn), aborted: make(map[int64]bool),
		}
		if p.LastStable < p.HighWatermark {
			q.held = p.LastStable
		}
		for _, r := range p.records {
			if !r.Committed && (q.held < 0 || r.Offset < q.held) {
				q.aborted[r.Offset] = true
			}
		}
		m.partitions[tp] = q
	}
	return m
}

// appended adds a batch that was acknowledged with a base offset.
func (p *partitionModel) appended(b batch.Batch, base int64) error {
	stamped := batch.Batch(slices.Clone(b))
	stamped.Stamp(base, p.leaderEpoch)
	var records batch.Records
	defer records.Close()
	records.Reset(stamped)
	var all []record
	for records.Next() {
		all = append(all, describe(stamped, records.Record()))
	}
	if err := records.Err(); err != nil {
		return err
	}
	p.enter(all, b.Producer(), b.IsTransactional())
	return nil
}

// enter adds acknowledged records.
func (p *partitionModel) enter(all []record, producer batch.Producer, transactional bool) {
	p.records = append(p.records, all...)
	p.end = max(p.end, all[len(all)-1].Offset+1)
	if !transactional {
		return
	}
	x := p.open[producer]
	if x == nil {
		x = &openTxn{first: all[0].Offset}
		p.open[producer] = x
	}
	for _, r := range all {
		x.offsets = append(x.offsets, r.Offset)
	}
}

// marked adds a marker that was acknowledged at an offset. Its epoch can be newer than
// that of the transaction that it ends.
func (p *partitionModel) marked(id int64, commit bool, offset int64) {
	p.end = max(p.end, offset+1)
	for producer, x := range p.open {
		if producer.ID != id {
			continue
		}
		delete(p.open, producer)
		for _, o := range x.offsets {
			if !commit {
				p.aborted[o] = true
			}
		}
	}
}

// lastStable returns the expected last stable offset.
func (p *partitionModel) lastStable() int64 {
	offset := p.end
	if p.held >= 0 {
		offset = p.held
	}
	for _, x := range p.open {
		offset = min(offset, x.first)
	}
	return offset
}

// settled returns the records that consumers must see, with Committed set for those at
// read_committed.
func (p *partitionModel) settled() []record {
	slices.SortFunc(p.records, func(a, b record) int { return int(a.Offset - b.Offset) })
	stable := p.lastStable()
	for i := range p.records {
		r := &p.records[i]
		r.Committed = r.Offset < stable && !p.aborted[r.Offset]
	}
	return p.records
}

// compareModel compares the truth of a broker with the model.
func compareModel(t *testing.T, u *truth, m *model) *tally {
	t.Helper()
	c, d := new(tally), new(differences)
	for _, tp := range u.order() {
		want, got := m.partitions[tp], u.partitions[tp]
		if m.coordinated && tp.Internal() {
			continue
		}
		if want == nil {
			d.addf("%v: the model has no such partition", tp)
			continue
		}
		c.add("records that Kafka serves at both isolation levels", compareRecords(d, tp.String(), got.records, want.settled()))
		a, b := [2]int64{got.HighWatermark, got.LastStable}, [2]int64{want.end, want.lastStable()}
		if a != b {
			d.addf("%v: high watermark and last stable offset %v, want %v", tp, a, b)
		}
		c.add("partitions that Kafka serves", 1)
	}
	if len(u.partitions) != len(m.partitions) {
		d.addf("%d partitions, want %d", len(u.partitions), len(m.partitions))
	}
	d.check(t, "Kafka differs from what was acknowledged")
	return c
}

// compareProducers compares the engine's producer state at its close with that of the
// broker.
func compareProducers(t *testing.T, u *truth, known map[topic.Partition][]producerTruth) *tally {
	t.Helper()
	c, d := new(tally), new(differences)
	for _, tp := range u.order() {
		if got, want := u.partitions[tp].Producers, known[tp]; !slices.Equal(got, want) {
			d.addf("%v: producers\n    %+v, want\n    %+v", tp, got, want)
			continue
		}
		c.add("producers that Kafka knows", len(known[tp]))
	}
	d.check(t, "Kafka's producers")
	return c
}

// compareCoordinators checks that transactions and committed offsets in the state topics
// are unchanged.
func compareCoordinators(t *testing.T, got, want *truth) *tally {
	t.Helper()
	c, d := new(tally), new(differences)
	for _, x := range []struct {
		name      string
		got, want []map[string]any
	}{{"transactions of Kafka's coordinator", got.transactions, want.transactions}, {"groups with committed offsets", got.groupOffsets, want.groupOffsets}} {
		if len(x.got) != len(x.want) {
			d.addf("%s: %d, want %d", x.name, len(x.got), len(x.want))
			continue
		}
		for i := range x.got {
			if a, b := fmt.Sprint(x.got[i]), fmt.Sprint(x.want[i]); a != b {
				d.addf("%s: %s, want %s", x.name, a, b)
				continue
			}
			c.add(x.name, 1)
		}
	}
	d.check(t, "Kafka's coordinators")
	return c
}

// compareGrown checks that no record disappeared from a log, and that committed records
// are still committed. Records of transactions that were ongoing are excepted.
func compareGrown(t *testing.T, after, before *truth) *tally {
	t.Helper()
	c, d := new(tally), new(differences)
	for _, tp := range before.order() {
		old, now := before.partitions[tp], after.partitions[tp]
		for _, r := range old.records {
			got, ok := byOffset(now.records, r.Offset)
			if r.Offset >= old.LastStable {
				r.Committed = got.Committed
			}
			if !ok || !sameRecord(got, r) {
				d.addf("%v: record %v, want %v", tp, got, r)
				continue
			}
			c.add("older records that Kafka serves after it went on", 1)
		}
		c.add("records that Kafka's clients added", len(now.records)-len(old.records))
		if now.LastStable != now.HighWatermark {
			d.addf("%v: last stable offset %d, high watermark %d", tp, now.LastStable, now.HighWatermark)
		}
	}
	d.check(t, "Kafka after it went on")
	return c
}
