package oncelog

import (
	"testing"

	"github.com/oncelog/oncelog/internal/store/recentid"
)

// A Send can wait for longer than the time between two sweeps.
func TestTopicIDs_SweepDuringClaim(t *testing.T) {
	s, err := Open("data", Options{FS: NewMemFS(), Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	if err := s.CreateTopic(t.Context(), "t", TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	ids, err := s.once.Topic(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	d := recentid.DigestOf("a")
	for range 2 {
		if c, err := ids.Claim(d); err != nil || !c.IsGranted {
			t.Fatalf("the claim of a free id returns %+v and %v", c, err)
		}
		s.Work(t.Context())
		c, err := ids.Claim(d)
		if err != nil || c.Changed == nil {
			t.Fatalf("the claim of a claimed id returns %+v and %v", c, err)
		}
		ids.NoteSent(d, recentid.Receipt{})
		<-c.Changed
	}
}
