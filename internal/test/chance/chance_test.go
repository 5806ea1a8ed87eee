package chance

import "testing"

func TestSource_FollowsTheVariable(t *testing.T) {
	first := func(seed string) uint64 {
		t.Setenv("SEED", seed)
		return Source(t).Uint64()
	}
	given, random := first("7"), first("")
	if first("7") != given || first("8") == given {
		t.Error("the seeds do not follow from SEED")
	}
	if first("") == random {
		t.Error("the seeds repeat without SEED")
	}
}
