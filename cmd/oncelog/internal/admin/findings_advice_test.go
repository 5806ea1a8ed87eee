package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cluster"
)

// The commands verify and repair refuse the directory of a running node, so only a single broker advises them.
func TestFindings_AdviceForDamage(t *testing.T) {
	for _, status := range []*cluster.Status{nil, {}} {
		c := counters{Cluster: status}
		c.Store.Damaged, c.Store.Refused, c.Store.Tier.UnusedSegments = 1, 1, 1
		advice := fmt.Sprint(c.findings())
		if single := status == nil; strings.Contains(advice, "oncelog repair") != single || strings.Contains(advice, "oncelog verify") != single ||
			strings.Contains(advice, "--tier") != single {
			t.Errorf("single broker %t: %s", single, advice)
		}
	}
}

// A cluster refuses records at its minimum, so only the space above that counts.
func TestFindings_SpaceAboveTheMinimum(t *testing.T) {
	const minimum = 50 << 30
	for free, want := range map[int64]int64{-1: -1, minimum - 1: 0, minimum + 100<<20: 100 << 20, 2 * minimum: minimum} {
		c := counters{Cluster: &cluster.Status{FreeBytesMin: minimum}}
		c.Store.Bytes, c.Store.FreeBytes = 10<<30, free
		warns := strings.Contains(fmt.Sprint(c.findings()), "The disk is nearly full")
		if got := c.bytesForRecords(); got != want || warns != (0 <= want && want < freeMin) {
			t.Errorf("of %d free bytes, %d are left for records, want %d; there is a warning: %t", free, got, want, warns)
		}
	}
	full := counters{Cluster: &cluster.Status{Full: true}}
	if text := strings.ToLower(fmt.Sprint(full.findings())); strings.Count(text, "nearly full") != 1 {
		t.Errorf("a full cluster is not reported once: %s", text)
	}
}
