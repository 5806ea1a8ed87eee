//go:build plant

package costs

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
)

func init() {
	seeded = &seededBugs{
		activate: func(bug string) {
			seeded.active = bug
			plant.Set(plant.Bug(bug))
		},
		overlay: func(dir string) (files overlay) {
			listing := goCommand("run", "-C", "../../..", "./internal/test/bugs", dir)
			check(json.Unmarshal(must(os.ReadFile(strings.TrimSpace(listing))), &files))
			return files
		},
	}
}

// TestPlanted checks that a row passes without each bug, and fails with it. All bugs but the wait must fail the check of
// growth, which "make costs" cannot silence.
func TestPlanted(t *testing.T) {
	sections := sectionsOf(t)
	for _, c := range []struct {
		bug                         plant.Bug
		operation, shape, complaint string
	}{
		{plant.CommitVisitsAll, "20 commits", "partitions", "statements grows"},
		{plant.FetchVisitsAll, "100 fetches of a new record", "partitions", "statements grows"},
		{plant.BrokerFetchVisitsAll, "broker: 100 fetches of a new record", "partitions", "statements grows"},
		{plant.IdleTimers, "an idle minute", "partitions", "wakeups grows"},
		{plant.AbortsSearched, "Scan of all records", "aborts", "statements grows"},
		{plant.CommitLingers, "20 commits", "partitions", "micros has risen from 0 to 40000"},
	} {
		t.Run(string(c.bug), func(t *testing.T) {
			s := sectionNamed(sections, c.operation)
			p := s.pairOf(c.shape)
			clean, _ := s.median(t, p) // The patches of all bugs add statements, so the file does not apply.
			if complaints := s.judge(t, p, clean); len(complaints) > 0 {
				t.Fatalf("without the bug: %q", complaints)
			}
			seeded.activate(string(c.bug))
			defer seeded.activate(string(plant.None))
			complaints := strings.Join(s.judge(t, p, clean), "\n")
			if !strings.Contains(complaints, c.complaint) {
				t.Fatalf("the complaints lack %q:\n%s", c.complaint, complaints)
			}
			t.Log(complaints)
		})
	}
}
