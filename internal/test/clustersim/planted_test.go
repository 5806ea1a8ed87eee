//go:build plant

package clustersim

import (
	"flag"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

var allBugs = flag.Bool("clustersim.allbugs", false, "look for every seeded bug with random histories")

// TestPlanted_Stories checks that the story about a seeded bug fails with it.
func TestPlanted_Stories(t *testing.T) {
	defer func() { plant.Set(plant.None); expected = nil }()
	for bug, story := range map[plant.Bug]func(*testing.T){
		plant.RaftLogUnsynced:       TestOthers_AllLosePower,
		plant.RotTakenForTear:       TestOthers_DamagedRaftStateHasNoVote,
		plant.FillingSkipped:        TestOnce_AllLosePower,
		plant.OutlineAheadOfSegment: TestOnce_AllLosePower,
		plant.CommittedAlone:        TestOthers_TermChangesWhileWriteWaits,
		plant.TermIgnored:           TestOthers_RetryOfUncommittedOriginalWaits,
		plant.CommitAssumed:         TestOthers_RetryOfUncommittedOriginalWaits,
		plant.ReadUnconfirmed:       TestOthers_PausedLeaderAnswersNoRead,
		plant.ReplicaReused:         TestOthers_WipedAndLaggingAreNoMajority,
		plant.PromotedEarly:         TestOthers_RetryAtNewLeaderIsDuplicate,
		plant.MembersUnsaved:        TestOthers_CrashAfterChangeOfMembers,
		plant.CopySkipped:           TestFounding_FromPlainStore,
		plant.CopyUnrecorded:        TestSurvivor_DuringCopy,
		plant.PlaceholdersSent:      TestStandby_BesideLaggingVoter,
		plant.StandbyDropsPoint:     TestStandby_FullDuringCopy,
		plant.SetBackFollowed:       TestStandby_SoleVoterSetBack,
		plant.SuccessorUnfenced:     TestFailover_FencesOldClients,
		plant.AnyGreetingRetires:    TestFailover_CloneStopsNoNode,
		plant.LeadsUnasked:          TestFailover_OldSiteReturns,
		plant.LagFromLog:            TestFailover_DuringCopy,
		plant.AnsweredOutOfOrder:    TestOverlap_LaterWriteEndsFirst,
		plant.HoleTakenForDamage:    TestOverlap_LaterWriteEndsFirst,
		plant.AppliedAhead:          TestOthers_CrashBetweenIndexAndData,
		plant.PreparedTimesOut:      TestTwoPhase_PreparedOutlastsMaintenanceAndCopies,
		plant.CommittedExpires:      TestTwoPhase_PreparedOutlastsMaintenanceAndCopies,
		plant.PreparedUnguarded:     TestTwoPhase_DatabaseDecidesAfterFailover,
		plant.PreparedFenced:        TestTwoPhase_DatabaseDecidesAfterFailover,
		plant.ResolveBlind:          TestTwoPhase_DatabaseDecidesAfterFailover,
		plant.PrepareEarly:          TestTwoPhase_AnswerIsLost,
		plant.CommittedForgotten:    TestTwoPhase_AnswerIsLost,
		plant.ZombieKept:            TestTwoPhase_ZombieAtSameLeader,
		plant.CommitMarkersKept:     TestTable_HoursOfSmallCommits,
		plant.RowsNeverExpire:       TestTable_RowsExpireOnAllNodes,
	} {
		var found *rig.Violation
		expected = func(v *rig.Violation) { found = v }
		plant.Set(bug)
		if story(t); found == nil {
			t.Errorf("%s: not found", bug)
		} else {
			t.Logf("%s: %.150q", bug, found.What)
		}
	}
}

// plantedHistories is the number of histories within which a seeded bug must be found.
const plantedHistories = 1500

// twoPhase has the bugs of two-phase commit that random histories must find.
var twoPhase = []plant.Bug{plant.PreparedTimesOut, plant.PrepareEarly, plant.PreparedFenced, plant.ResolveBlind, plant.CommittedForgotten}

// TestPlanted_Histories checks that random histories find each seeded bug, and that the same history passes
// without it.
func TestPlanted_Histories(t *testing.T) {
	if !*allBugs {
		t.Skip("takes minutes: -clustersim.allbugs")
	}
	runner.FindBugs(t, slices.Concat(plant.Clustered, twoPhase), func(t *testing.T, _ plant.Bug) rig.Search {
		running = t
		return rig.Search{Histories: plantedHistories}
	})
}
