package node

import (
	"testing"
	"time"
)

func TestMayBeRestarting(t *testing.T) {
	now := time.Now()
	lately, longAgo := now.Add(-time.Minute), now.Add(-time.Hour)
	for name, c := range map[string]struct {
		member  MemberStatus
		started time.Time
		want    bool
	}{
		"away briefly":         {MemberStatus{LastContact: lately}, longAgo, true},
		"away for long":        {MemberStatus{LastContact: longAgo}, longAgo, false},
		"not heard yet":        {MemberStatus{}, lately, true},
		"never heard":          {MemberStatus{}, longAgo, false},
		"opens its store":      {MemberStatus{Alive: true, State: StateOpening}, longAgo, true},
		"serves and is silent": {MemberStatus{Alive: true, State: StateFollower}, longAgo, false},
	} {
		if got := mayBeRestarting(c.member, c.started, now); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
