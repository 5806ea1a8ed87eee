package txn

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// TestLateBatch: the coordinator accepts a batch for the transaction, and the transaction
// ends before the batch is appended. The log must refuse the batch, because it would
// begin a transaction that no request ends.
func TestLateBatch(t *testing.T) {
	ends := map[string]func(b *bed, p batch.Producer, tv2 bool){
		"aborted": func(b *bed, p batch.Producer, tv2 bool) {
			_, err := b.c.End(ctx, "x", p, EndOptions{TV2: tv2})
			b.want(err, nil, "abort")
		},
		"committed": func(b *bed, p batch.Producer, tv2 bool) {
			_, err := b.c.End(ctx, "x", p, EndOptions{TV2: tv2, Commit: true})
			b.want(err, nil, "commit")
		},
		"timed out":             func(b *bed, _ batch.Producer, _ bool) { b.sleep(2 * time.Minute) },
		"of a newer producer":   func(b *bed, _ batch.Producer, _ bool) { b.init("x") },
		"aborted by hand":       func(b *bed, _ batch.Producer, _ bool) { b.want(b.c.Abort(ctx, "x"), nil, "abort by hand") },
		"ended, and one begins": func(b *bed, p batch.Producer, _ bool) { b.mustSend("x", b.mustEnd("x", p, true), part("t", 1), 0, 1) },
	}
	for name, end := range ends {
		for _, tv2 := range []bool{false, true} {
			for _, first := range []bool{false, true} { // whether it is the producer's first batch in the partition
				b := newBed(t, Options{})
				p, l := b.init("x"), b.logs[part("t", 0)]
				if !first {
					b.mustSend("x", p, part("t", 0), 0, 1)
					p = b.mustEnd("x", p, true)
				}
				list := []topic.Partition{part("t", 0)}
				if !tv2 {
					b.want(b.c.AddPartitions(ctx, "x", p, list), nil, "add")
				}
				guard, needed, err := l.Guard(p, 0, tv2)
				if err != nil || !needed {
					t.Fatalf("needed %t, %v", needed, err)
				}
				if tv2 {
					b.want(b.c.Enlist(ctx, "x", p, list), nil, "enlist")
				} else {
					b.want(b.c.Verify(ctx, "x", p, list), nil, "verify")
				}
				end(b, p, tv2)
				before := l.Frontiers()
				if err := b.write(l, p, 0, 1, log.AppendOptions{Guard: guard}); err == nil {
					t.Errorf("%s, version 2 %t, first %t: the late batch is taken", name, tv2, first)
				}
				if f := l.Frontiers(); f != before || f.LastStable != f.LogEnd || len(l.Ongoing()) > 0 {
					t.Errorf("%s, version 2 %t, first %t: %+v, then %+v", name, tv2, first, before, f)
				}
			}
		}
	}
}
