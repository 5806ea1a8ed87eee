package main

import (
	"testing"
	"time"
)

// TestRun_Quotas measures for a short time. The run fails if a flood is never throttled.
func TestRun_Quotas(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", without: []string{"os", "kafka", "kfake"}, only: []string{"quota"},
		rounds: 2, length: 50 * time.Millisecond, partitions: 3, rate: 200, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	for name, rounds := range map[string]int{
		"producer with its first burst, % of its quota": 1, "consumer with its first burst, % of its quota": 1,
		"p99 alone": 2, "p99 during a flood under a quota": 2, "p99 during a flood without a quota": 1,
	} {
		if r := got.result(name, got.brokers[0]); r == nil || r.Rounds != rounds || r.Measured.Min <= 0 {
			t.Errorf("%s: got %+v, want %d positive values", name, r, rounds)
		}
	}
}
