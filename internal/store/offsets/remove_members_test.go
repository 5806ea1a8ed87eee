package offsets

import (
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// consumerGroup appends the records of a KIP-848 group.
func (b *bed) consumerGroup(group string, members int) {
	value := unhex("0000")
	records := [][]byte{grouprecord.AppendKey(nil, grouprecord.TypeConsumerGroup, group), value}
	for i := range members {
		for _, t := range []grouprecord.Type{grouprecord.TypeConsumerMember, grouprecord.TypeConsumerTarget, grouprecord.TypeConsumerAssignment} {
			records = append(records, grouprecord.AppendString(grouprecord.AppendKey(nil, t, group), fmt.Sprint("m", i)), value)
		}
	}
	b.records(group, records...)
}

func (b *bed) removeMembers(lost topic.Partition) {
	b.t.Helper()
	if all, err := b.s.RemoveMembers(ctx, func(tp topic.Partition) bool { return tp == lost }); !all || err != nil {
		b.t.Fatalf("RemoveMembers returns %v, %v", all, err)
	}
}

func TestRemoveMembers_OfAffectedGroups(t *testing.T) {
	b := newBed(t, 2, log.Options{})
	b.group("classic", "consumer", 2)
	b.consumerGroup("consumer", rewriteMax/2) // Its tombstones need two batches.
	b.group("unaffected", "consumer", 2)
	b.commit("classic", at(0, 5))
	b.commit("consumer", at(0, 5))
	b.commit("unaffected", at(1, 5))
	b.pass(time.Second)

	b.removeMembers(part(0))
	for group, want := range map[string]int{"classic": 0, "consumer": 0, "unaffected": 2} {
		if got := must(b.s.Describe(ctx, group)).Members; got != want {
			t.Errorf("the group %q has %d members, want %d", group, got, want)
		}
	}
	b.want("classic", 0, 5, 5)
	b.want("consumer", 0, 5, 5)
	b.same()
}

// TestRemoveMembers_KeepsOldOffsets: offsets that only the members have kept from expiring wait for their return.
func TestRemoveMembers_KeepsOldOffsets(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.group("classic", "consumer", 1)
	b.consumerGroup("consumer", 1)
	b.commit("classic", at(0, 5))
	b.commit("consumer", at(0, 5))
	b.pass(2 * KafkaRetention)

	b.removeMembers(part(0))
	b.pass(time.Hour)
	if n := must(b.s.Expire(ctx, ExpireOptions{})); n != 0 {
		t.Errorf("%d offsets have expired", n)
	}
}

// TestRemoveMembers_KeepsPendingOffsets: the commit of a prepared transaction still moves the offset of its group.
func TestRemoveMembers_KeepsPendingOffsets(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.consumerGroup("g", 1)
	b.commit("g", at(0, 5))
	b.stage("g", 1, at(0, 9))
	b.pass(time.Second)

	b.removeMembers(part(0))
	b.end("g", 1, true)
	b.want("g", 0, 9, 9)
}
