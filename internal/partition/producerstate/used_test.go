package producerstate

import "testing"

func TestUsedIDs_ArrivesDuringReservation(t *testing.T) {
	var u UsedIDs
	first := u.Greatest() + 1
	u.Add(first + 7)
	u.BeginBlock(first + 1000)
	if !u.MayHave(first+7) || u.MayHave(first+8) {
		t.Errorf("the free ids begin at %d, want %d", u.free.Load(), first+8)
	}
}
