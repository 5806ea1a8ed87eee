package consume

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

func TestSharing(t *testing.T) {
	partitions := []topic.Partition{{Topic: "wide"}, {Topic: "wide", Index: 1}, {Topic: "narrow"}}
	for _, c := range []struct {
		subscribed    []string
		shared, spare bool
	}{
		{nil, false, true},
		{[]string{"other"}, false, true},
		{[]string{"wide", "narrow"}, true, true},
		{[]string{"wide", "wide"}, true, true},
		{[]string{"wide", "narrow", "wide"}, true, false},
	} {
		if shared, spare := sharing(slices.Values(partitions), c.subscribed); shared != c.shared || spare != c.spare {
			t.Errorf("members of %q: shared is %t and spare is %t", c.subscribed, shared, spare)
		}
	}
}
