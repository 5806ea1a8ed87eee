package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/groupcmd"
)

// TestShareGroup_SameNumbersEverywhere: the pages, the metrics and the command show a worker that has got 4 of 10
// records, has accepted the second, has released the others, and now holds these three again with a new one.
func TestShareGroup_SameNumbersEverywhere(t *testing.T) {
	b := newBed(t, broker.Options{})
	b.topic("jobs", 1, oncelog.CleanupDelete)
	plain := b.client()
	b.produce(plain, "jobs", 0, 10)
	var starts kadm.Offsets
	starts.AddOffset("jobs", 0, 0, -1)
	_, err := kadm.NewClient(plain).AlterShareGroupOffsets(t.Context(), "workers", starts)
	must(t, err)
	// The worker sends its own requests, because franz-go's consumer may fetch ahead.
	group, member := "workers", "worker"
	joined, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, SubscribedTopicNames: []string{"jobs"}}).RequestWith(t.Context(), plain)
	must(t, err)
	must(t, kerr.ErrorForCode(joined.ErrorCode))
	jobs, err := b.broker.Store().Topic("jobs")
	must(t, err)
	accept, release := int8(kgo.AckAccept), int8(kgo.AckRelease)
	for epoch, acks := range [][]kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
		nil, {{LastOffset: 3, AcknowledgeTypes: []int8{release, accept, release, release}}},
	} {
		fetched, err := (&kmsg.ShareFetchRequest{GroupID: &group, MemberID: &member, ShareSessionEpoch: int32(epoch),
			MaxWaitMillis: 30_000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 4, BatchSize: 4, ShareAcquireMode: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: jobs.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}}},
		}).RequestWith(t.Context(), plain.SeedBrokers()[0])
		must(t, err)
		must(t, kerr.ErrorForCode(fetched.ErrorCode))
	}

	b.want("/groups/workers", http.StatusOK, `id="lag">9<`, `id="in-flight">4<`, `id="redeliveries">3<`, `data-name="backlog">9<`,
		`data-name="client id"><bdi>kgo<`)
	for _, path := range []string{"/", "/topics/jobs"} {
		b.want(path, http.StatusOK, "<bdi>workers</bdi>", `data-name="lag">9<`, "4 in flight", "3 redeliveries")
	}
	b.want("/metrics", http.StatusOK, `oncelog_group_lag_offsets{group="workers",topic="jobs"} 9`, `oncelog_group_members{group="workers"} 1`,
		`oncelog_group_records_in_flight{group="workers",topic="jobs"} 4`, `oncelog_group_redeliveries_total{group="workers",topic="jobs"} 3`,
		"oncelog_share_records_in_flight 4", "oncelog_share_deliveries_total 8", "oncelog_share_redeliveries_total 3",
		`oncelog_share_deliveries_ended_total{outcome="accepted"} 1`, `oncelog_share_deliveries_ended_total{outcome="released"} 3`)
	var described strings.Builder
	cmd := groupcmd.NewCommand()
	cmd.SetArgs([]string{"describe", "workers", "--server", b.broker.Addr(), "-o", "json"})
	cmd.SetOut(&described)
	must(t, cmd.Execute())
	if want := `"offset":0,"log_end":10,"backlog":9,"in_flight":4,"redelivered":3}`; !strings.Contains(described.String(), want) {
		t.Errorf("the command lacks %s:\n%s", want, &described)
	}
}
