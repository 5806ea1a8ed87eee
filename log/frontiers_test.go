package log

import "testing"

// TestPublish_AfterFlush checks an append whose flush ends before it is published. That is
// possible because it is queued in the journal first. Publishing has to move the durable
// frontier then, because no flush will.
func TestPublish_AfterFlush(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.back()
	b.append(plain(1, "a")) // looks up the journal
	next := plain(1, "b")
	s := b.l.active
	journalClient{log: b.l}.Durable(s.Base, s.Size()+int64(len(next)), 2)
	if d := b.l.Frontiers().Durable; d != 1 {
		t.Fatalf("durable is %d, and nothing more is published", d)
	}
	if _, err := b.l.Append(t.Context(), next, AppendOptions{NoWait: true}); err != nil {
		t.Fatal(err)
	}
	if f := b.l.Frontiers(); f.Durable != 2 || f.HighWatermark != 2 || f.LastStable != 2 {
		t.Errorf("frontiers are %+v, want all at 2", f)
	}
}
