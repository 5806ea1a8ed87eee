//go:build plant

package sim

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 60_000

// plantedSetups selects the setups in which a bug can show, for bugs that need particular ones.
// Histories with other setups are skipped.
var plantedSetups = map[plant.Bug]func(s *setup) bool{
	plant.TicketIgnored:         (*setup).journaled,
	plant.TornRun:               (*setup).journaled,
	plant.HalfReused:            (*setup).journaled,
	plant.HeaderLazy:            (*setup).journaled,
	plant.PointAhead:            (*setup).journaled,
	plant.RunNotRewritten:       (*setup).journaled,
	plant.WatermarkEarly:        func(s *setup) bool { return !s.replicated },
	plant.NoFlush:               (*setup).journaled,
	plant.TruncationEarly:       func(s *setup) bool { return s.journaled() && s.replicated },
	plant.LargeUnsynced:         (*setup).journaled,
	plant.AboveJournal:          (*setup).journaled,
	plant.QueueDropped:          (*setup).journaled,
	plant.ForeignOverwritten:    (*setup).journaled,
	plant.RoomIgnored:           (*setup).journaled,
	plant.LeaderEpochKept:       func(s *setup) bool { return !s.replicated },
	plant.BehindDurable:         func(s *setup) bool { return !s.replicated },
	plant.BehindNotRewritten:    func(s *setup) bool { return !s.replicated },
	plant.PortionUnsynced:       (*setup).sharing,
	plant.PortionNameUnsynced:   (*setup).sharing,
	plant.PortionFailureIgnored: (*setup).sharing,
	plant.FlightsProven:         (*setup).overlapping,
	plant.CutUnsynced:           (*setup).cutting,
	plant.FlightUnsynced:        (*setup).overlapping,
	plant.FlightRoomIgnored:     (*setup).overlapping,
	plant.AcknowledgedBefore:    nil,

	plant.FailedJournalReplayed: (*setup).journaled,
}

// sharing reports whether portions of journal runs are written directly into their segments.
func (s *setup) sharing() bool { return s.journaled() && s.shareBytes > 0 }

// overlapping reports whether runs of the journal overlap.
func (s *setup) overlapping() bool { return s.journaled() && s.overlaps }

// cutting reports whether the journal cuts a backlog into runs, and has no other reason to overlap them.
func (s *setup) cutting() bool { return s.journaled() && s.cutBytes > 0 && !s.overlaps }

// plantedHarms has what must be reported of a bug that could be noticed by a lesser harm.
var plantedHarms = map[plant.Bug]string{
	plant.AbortedSupersedes:    "is lost",
	plant.TombstoneEarly:       "gone too early",
	plant.MarkerBeforeData:     "before its data",
	plant.LastBatchDropped:     "the last sequence",
	plant.CleanedGapRefused:    "is damaged",
	plant.LostSegmentCompacted: "not reported as damage",
}

// TestPlanted checks that the model finds each seeded bug, and that the same histories pass
// without it.
func TestPlanted(t *testing.T) {
	bugs := slices.Concat(plant.All, plant.Portions, plant.Flights, plant.Cleaning, []plant.Bug{plant.FailedJournalReplayed})
	runner.FindBugs(t, bugs, func(_ *testing.T, bug plant.Bug) rig.Search {
		return rig.Search{Histories: plantedHistories, Harm: plantedHarms[bug], Seed: seedsFor(bug)}
	})
	n := uint64(0)
	if _, err := runner.RunAll(func() (uint64, bool) { n++; return n, n <= 200 }, ""); err != nil {
		t.Fatalf("found without any bug: %v", err)
	}
}

// seedsFor returns the source of those of the seeds 1, 2, 3 … in whose setups a bug can show.
func seedsFor(bug plant.Bug) func() uint64 {
	seed, fits := uint64(0), plantedSetups[bug]
	return func() uint64 {
		for {
			seed++
			s := &newHistory(seed, false).setup
			if s.compacting == slices.Contains(plant.Cleaning, bug) && (fits == nil || fits(s)) {
				return seed
			}
		}
	}
}
