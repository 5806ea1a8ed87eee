package journal

import (
	"testing"
	"testing/synctest"
)

// launchReference starts a run with a reference of a new member, which ends at offset 1.
func (a *airfield) launchReference() *portionLog {
	l := &portionLog{waitingLog: waitingLog{t: a.t}}
	l.handle = a.j.Join([16]byte{2}, 2, l)
	l.handle.PublishLarge(0, 0, 100, 0, 1, 0)
	a.j.Waiting(1)
	a.j.TryFlush()
	a.j.Waiting(-1)
	synctest.Wait()
	return l
}

func TestProven_OnlyByDurableRunThatBeganLater(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		l := a.launchReference()
		expect := func(when string, want bool) {
			t.Helper()
			if got := l.proven.Load() == 1; got != want {
				t.Errorf("%s, the reference is proven: %t", when, got)
			}
		}
		a.launch(1)
		a.end(0, nil)
		expect("after its own run", false)
		a.end(1, nil)
		expect("after a run that overlapped with it", false)
		a.launch(1)
		expect("during a later run", false)
		a.end(2, nil)
		expect("after a later run", a.j.HasFile())
	})
}

func TestProven_NotAfterLeave(t *testing.T) {
	overlapping(t, false, func(t *testing.T, a *airfield) {
		l := a.launchReference()
		a.letGo()
		l.handle.Leave()
		a.launch(1)
		a.wantDurable("after a later run", 1)
		if l.proven.Load() != 0 {
			t.Error("the journal has called a member that has left")
		}
	})
}
