package changes

import "testing"

func TestCount_NoneSince(t *testing.T) {
	var c Count
	var a, b Mutex
	a.CountIn(&c)
	b.CountIn(&c)
	want := func(when string, mark uint64, want bool) {
		t.Helper()
		if got := c.NoneSince(mark); got != want {
			t.Errorf("%s, NoneSince is %v", when, got)
		}
	}
	before := c.Mark()
	want("without a change", before, true)
	want("without a mark", 0, false)

	a.Lock()
	want("during a change", before, false)
	during := c.Mark()
	b.Note()
	want("for a mark from the middle of a change", during, false)
	want("when only the later of two changes has ended", c.Mark(), false)
	a.Unlock()
	want("after the change", during, false)

	after := c.Mark()
	want("after both changes", after, true)
	new(Mutex).CountIn(&c)
	want("with a further mutex", after, false)
}
