package kill

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// TestCheck_Wrong changes one thing in a correct snapshot, and expects the matching
// error.
func TestCheck_Wrong(t *testing.T) {
	for _, c := range []struct {
		name  string
		spoil func(k *known, l *snapshot)
		want  string // in the error; "": none
	}{
		{"nothing", func(*known, *snapshot) {}, ""},
		{"unanswered, lost", func(_ *known, l *snapshot) { l.drop(0, 1) }, ""},
		{"on the direct path", func(_ *known, l *snapshot) { l.drop(1, 1); l.ordered = false }, ""},
		{"an acknowledged batch is lost", func(_ *known, l *snapshot) { l.drop(0, 2) }, "was acknowledged at offset"},
		{"what was seen is lost", func(_ *known, l *snapshot) { l.drop(0, 4) }, "was seen here before"},
		{"what was seen is another", func(_ *known, l *snapshot) { l.found[0].batches[0].sum++ }, "was seen here before"},
		{"another content", func(_ *known, l *snapshot) { l.found[0].batches[3].sum++ }, "is not what was sent"},
		{"never sent", func(_ *known, l *snapshot) { l.records = l.records[:0] }, "was not sent by the last child"},
		{"at another offset than answered", func(_ *known, l *snapshot) {
			i := slices.IndexFunc(l.records, func(r record) bool { return r.kind == acked })
			l.records[i].base++
		}, "was answered with offset"},
		{"stored twice", func(_ *known, l *snapshot) {
			c := &l.found[0]
			again := c.batches[3]
			again.base, again.next = c.end, c.end+again.next-again.base
			c.batches = append(c.batches, again)
			c.end, c.high, c.published = again.next, again.next, again.next
		}, "follows batch"},
		{"a hole in a producer's batches", func(_ *known, l *snapshot) {
			c := &l.found[0]
			gone := c.batches[3]
			c.batches = slices.Delete(c.batches, 3, 4)
			c.batches[3].base, c.batches[3].next = gone.base, gone.next
			l.drop(0, 0)
		}, "follows batch"},
		{"a hole in the offsets", func(_ *known, l *snapshot) { l.found[0].batches = slices.Delete(l.found[0].batches, 3, 4) }, "behind offset"},
		{"high watermark below the end", func(_ *known, l *snapshot) { l.found[0].high-- }, "want all equal"},
		{"the start moved", func(_ *known, l *snapshot) {
			l.found[0].start = l.found[0].batches[1].base
			l.found[0].batches = l.found[0].batches[1:]
		}, "nothing is deleted here"},
		{"the topic is gone", func(k *known, l *snapshot) { k.created, l.found[0] = true, content{missing: true} }, "is gone"},
		{"published before, lost", func(_ *known, l *snapshot) { l.drop(1, 1) }, "which is lost"},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "-"), func(t *testing.T) {
			k, l := soundSnapshot(t)
			c.spoil(k, l)
			err := k.check(*l)
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// soundSnapshot returns a correct snapshot of a life with two writers. Place 0 has two
// batches from an earlier snapshot, two new ones that were acknowledged, and one that was
// not. Place 1 has a batch that was published before the last one.
func soundSnapshot(t *testing.T) (*known, *snapshot) {
	t.Helper()
	s := &workload{seed: 1, segmentBytes: 1 << 20, writers: []writer{{id: 0, route: []int{0}, records: 2}, {id: 1, route: []int{1}, records: 3, burst: 10}}}
	k := newKnown(s)
	first := &snapshot{found: make([]content, len(places))}
	for n := range 2 {
		first.sent(t, s, n)
		first.answer(acked, 0, n, int64(2*n))
	}
	if err := k.check(*first); err != nil {
		t.Fatal(err)
	}
	l := &snapshot{found: slices.Clone(k.seen), ordered: true}
	for n := 2; n < 4; n++ {
		l.sent(t, s, n)
		l.answer(acked, 0, n, int64(2*n))
	}
	b := l.build(t, s, 1, 0)
	l.add(1, b)
	l.answer(sends, 1, 0, 0)
	l.answer(published, 1, 0, 0)
	l.sent(t, s, 4)
	return k, l
}

// sent adds the n-th batch of writer 0, as sent and stored.
func (l *snapshot) sent(t *testing.T, s *workload, n int) {
	t.Helper()
	l.answer(sends, 0, n, 0)
	l.add(0, l.build(t, s, 0, n))
}

func (l *snapshot) answer(kind byte, writer, n int, base int64) {
	l.records = append(l.records, record{kind, writer, n, base})
}

func (l *snapshot) build(t *testing.T, s *workload, writer, n int) held {
	t.Helper()
	b, err := s.build(new(batch.Builder), nil, &s.writers[writer], n)
	if err != nil {
		t.Fatal(err)
	}
	return held{writer: writer, n: n, next: int64(b.RecordCount()), sum: sumOf(b), size: len(b)}
}

// add appends a batch to a place.
func (l *snapshot) add(at int, h held) {
	c := &l.found[at]
	h.base, h.next = c.end, c.end+h.next
	c.batches = append(slices.Clone(c.batches), h)
	c.end, c.high, c.published = h.next, h.next, h.next
}

// drop removes the last n batches of a place.
func (l *snapshot) drop(at, n int) {
	c := &l.found[at]
	c.batches = slices.Clone(c.batches[:len(c.batches)-n])
	c.end = c.start
	if k := len(c.batches); k > 0 {
		c.end = c.batches[k-1].next
	}
	c.high, c.published = c.end, c.end
}
