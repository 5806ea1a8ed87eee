package producerstate

import (
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
)

func TestLimit_CountsAllTables(t *testing.T) {
	var limit Limit
	limit.Set(4, time.Minute)
	a, b := newPartition(), newPartition()
	a.data(batch.Producer{ID: 1}, 0, 1, false) // as when a log is read
	a.table.SetLimit(&limit)
	b.table.SetLimit(&limit)
	b.data(batch.Producer{ID: 1}, 0, 1, false)
	b.table.Verify(batch.Producer{ID: 2}, 0, true, b.clock)
	b.data(batch.Producer{ID: 2}, 0, 1, true) // The entry replaces the verification.
	b.table.Verify(batch.Producer{ID: 3}, 0, true, b.clock)
	check := func(id int64, sequence int32, origin Origin) error {
		_, err := a.table.Check(&Request{Header: dataBatch(1, batch.Producer{ID: id}, sequence, 1, false), Origin: origin})
		return err
	}
	if err := check(9, 0, OriginClient); limit.Entries() != 4 || !errors.Is(err, ErrTooManyProducers) {
		t.Errorf("with %d entries, a new producer gets %v", limit.Entries(), err)
	}
	if err := errors.Join(check(1, 1, OriginClient), check(9, 0, OriginReplica)); err != nil {
		t.Errorf("a known producer or a replica gets %v", err)
	}
	if !b.table.HasRoomFor(1) || !b.table.HasRoomFor(3) || b.table.HasRoomFor(9) {
		t.Error("exactly the known and the verified producers must be able to begin a transaction")
	}
	if n := b.table.Forget(b.clock+1000, 1000, 10); n != 1 || limit.Entries() != 2 || b.table.OngoingSince(batch.Producer{ID: 2}) < 0 {
		t.Errorf("%d producers are forgotten and %d entries are left, want 1 and 2", n, limit.Entries())
	}
	b.table.SetLimit(nil)
	if limit.Entries() != 1 {
		t.Errorf("%d entries are left after the second table has gone", limit.Entries())
	}
}

func TestLimit_RetryKeepsProducer(t *testing.T) {
	var limit Limit
	limit.Set(4, time.Minute)
	p := newPartition()
	p.table.SetLimit(&limit)
	p.data(batch.Producer{ID: 1}, 0, 1, false)
	p.data(batch.Producer{ID: 2}, 0, 1, false)
	p.table.Retried(1, p.clock+500)
	p.table.Forget(p.clock+1000, 1000, 10)
	if _, known := p.table.Info(1); !known || p.table.Len() != 1 {
		t.Errorf("%d producers are left, and the one that has retried is known: %t", p.table.Len(), known)
	}
}

func TestShrink_AfterBurst(t *testing.T) {
	p := newPartition()
	for id := range int64(3000) {
		p.data(batch.Producer{ID: id}, 0, 1, id == 7)
		p.data(batch.Producer{ID: id}, 1, 1, id == 7)
	}
	p.table.Expire(p.clock+1000, 1000)
	p.table.Shrink()
	mustAudit(t, p.table)
	if size := p.table.Bytes(); p.table.Len() != 1 || size > 32<<10 {
		t.Errorf("%d producers take %d bytes", p.table.Len(), size)
	}
	for id := range int64(3000) {
		p.data(batch.Producer{ID: 5000 + id}, 0, 1, false)
	}
	mustAudit(t, p.table)
}

// TestRefusals_TooMany: a batch that is not remembered is not overtaken either, and producers that continue with a
// later sequence wait only as long as its client retries.
func TestRefusals_TooMany(t *testing.T) {
	const at = 1_000_000
	var refused Refusals
	for id := range int64(refusalsMax + 1) {
		refused.Add(dataBatch(0, batch.Producer{ID: id}, 0, 1, false), at)
	}
	refused = refused.Clone()
	second := dataBatch(0, batch.Producer{ID: refusalsMax}, 1, 1, false)
	check := func(h *batch.Header, now int64) error {
		_, err := newPartition().table.Check(&Request{Header: h, Refused: &refused, Now: now})
		return err
	}
	end := at + refusalAge.Milliseconds()
	for _, now := range []int64{at, at - 1000, end - 1} { // A coarse clock is behind.
		if err := check(second, now); !errors.Is(err, ErrTooManyProducers) {
			t.Errorf("after %d ms, the second batch gets %v", now-at, err)
		}
		refused.Add(second, now)
	}
	first := dataBatch(0, second.Producer, 0, 1, false)
	if err := errors.Join(check(first, at), check(second, end)); err != nil {
		t.Errorf("the first batch, or a later one at the end, gets %v", err)
	}
}
