package offsets

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// records appends records as a group coordinator does.
func (b *bed) records(group string, keysAndValues ...[]byte) {
	b.t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for i := 0; i < len(keysAndValues); i += 2 {
		w.Add(at0, keysAndValues[i], keysAndValues[i+1])
	}
	v := must(w.Finish())
	if _, err := b.of(group).Append(ctx, v, log.AppendOptions{Origin: log.OriginCoordinator}); err != nil {
		b.t.Fatal(err)
	}
}

// group appends the record of a classic group.
func (b *bed) group(group, protocolType string, members int) {
	b.t.Helper()
	v := unhex("0003")
	v = grouprecord.AppendString(v, protocolType)
	v = append(v, unhex("00000001 ffff ffff")...)
	v = append(v, unhex(fmt.Sprintf("%016x %08x", b.clock().UnixMilli(), members))...)
	v = append(v, make([]byte, members*memberBytes)...)
	b.records(group, grouprecord.AppendKey(nil, grouprecord.TypeClassic, group), v)
}

// memberBytes is the size of a member with empty fields.
const memberBytes = 2 + 2 + 2 + 2 + 4 + 4 + 4 + 4

func TestDeleteGroup(t *testing.T) {
	b := newBed(t, 2, log.Options{})
	b.group("g", "consumer", 0)
	b.commit("g", at(0, 1), at(1, 1))
	b.stage("g", 1, at(1, 2), at(2, 3))
	b.commit("h", at(0, 1))
	if err := b.s.DeleteGroup(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	if d := must(b.s.Describe(ctx, "g")); d.Kind != KindSimple || d.Offsets != 0 || d.Group.Pending != 0 || d.Transactions != 1 {
		t.Errorf("got %+v, want nothing but an open transaction", d)
	}
	b.end("g", 1, true)
	for i := range int32(3) {
		b.want("g", i, -1, -1)
	}
	b.want("h", 0, 1, 1)
	if err := b.s.DeleteGroup(ctx, "g"); !errors.Is(err, ErrUnknownGroup) {
		t.Errorf("got %v, want ErrUnknownGroup", err)
	}
	if _, err := b.s.Describe(ctx, "g"); !errors.Is(err, ErrUnknownGroup) {
		t.Errorf("got %v, want ErrUnknownGroup", err)
	}
}

// TestDeleteGroup_OtherProtocols deletes all records that Kafka has of a group, in Kafka's
// order. While the group has a member, its offsets do not expire. Kafka 4.4 can read the
// keys.
func TestDeleteGroup_OtherProtocols(t *testing.T) {
	for _, c := range []struct {
		kind    Kind
		types   []int // of the records, in the order of writing
		deleted []int
	}{
		{KindConsumer, []int{5, 16, 3, 7, 6, 8}, []int{1, 8, 7, 6, 5, 16, 3}},
		{KindShare, []int{10, 11, 13, 12, 14}, []int{1, 14, 13, 12, 10, 11}},
		{KindStreams, []int{19, 17, 23, 21, 20, 22}, []int{1, 22, 21, 20, 19, 23, 17}},
	} {
		t.Run(c.kind.String(), func(t *testing.T) {
			b := newBed(t, 1, log.Options{})
			for _, v := range c.types {
				key := grouprecord.AppendKey(nil, grouprecord.Type(v), "g")
				if grouprecord.Type(v).HasName() {
					key = grouprecord.AppendString(key, "m")
				}
				b.records("g", key, unhex("0000 00000001 00"))
			}
			b.commit("g", at(0, 1))
			b.pass(30 * 24 * time.Hour)
			if n, err := b.s.Expire(ctx, ExpireOptions{}); n != 0 || err != nil {
				t.Errorf("%d offsets expired, %v", n, err)
			}
			if d := must(b.s.Describe(ctx, "g")); d.Kind != c.kind || d.Members != 1 || d.Offsets != 1 {
				t.Errorf("got %+v", d)
			}
			from := b.of("g").Frontiers().LogEnd
			if err := b.s.DeleteGroup(ctx, "g"); err != nil {
				t.Fatal(err)
			}
			if got := b.tombstones(from); !slices.Equal(got, c.deleted) {
				t.Errorf("tombstones of %v, want %v", got, c.deleted)
			}
			if all := must(b.s.Groups(ctx)); len(all) != 0 {
				t.Errorf("got %+v, want none", all)
			}
			b.same()
		})
	}
}

// tombstones returns the types of the records from an offset on, and checks that none has a
// value.
func (b *bed) tombstones(from int64) (types []int) {
	b.t.Helper()
	f := must(b.of("g").Read(from, log.ReadOptions{}))
	defer f.Close()
	var records batch.Records
	defer records.Close()
	for v := range f.Batches() {
		for records.Reset(v); records.Next(); {
			r := records.Record()
			if r.Value != nil {
				b.t.Errorf("%x has a value", r.Key)
			}
			types = append(types, int(r.Key[1]))
		}
	}
	return types
}

// TestDeleteGroup_ShareState: the progress of a share group is in another topic, and only
// Kafka deletes both.
func TestDeleteGroup_ShareState(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.records("g", grouprecord.AppendKey(nil, 11, "g"), unhex("0000 00000001 0000000000000000 00"), grouprecord.AppendKey(nil, grouprecord.TypeShareState, "g"), unhex("0000 01 01 01 00"))
	b.pass(30 * 24 * time.Hour)
	if _, err := b.s.Expire(ctx, ExpireOptions{}); err != nil {
		t.Error(err)
	}
	if err := b.s.DeleteGroup(ctx, "g"); !errors.Is(err, ErrShareState) {
		t.Errorf("got %v, want ErrShareState", err)
	}
	if d := must(b.s.Describe(ctx, "g")); d.Kind != KindShare || d.Members != 0 {
		t.Errorf("got %+v", d)
	}
}

// TestExpire_UnknownType: a record of an unknown type may be a member.
func TestExpire_UnknownType(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.records("g", grouprecord.AppendKey(nil, 24, "g"), unhex("0000 00"))
	b.commit("g", at(0, 1))
	b.pass(30 * 24 * time.Hour)
	if n, err := b.s.Expire(ctx, ExpireOptions{}); n != 0 || err != nil {
		t.Errorf("%d offsets expired, %v", n, err)
	}
	b.want("g", 0, 1, 1)
}

// TestCommit_VersionOfTheTopic writes offsets in the version that the topic has, so that
// the release of Kafka which wrote it can read them: 3 until 4.0, 4 since.
func TestCommit_VersionOfTheTopic(t *testing.T) {
	for _, version := range []int16{0, 3, 4} {
		b := newBed(t, 2, log.Options{})
		other := "b" // in the other partition than g
		if version > 0 {
			b.records(other, grouprecord.AppendOffsetKey(nil, other, "t", 0), appendValue(nil, &Commit{Offset: 1, LeaderEpoch: -1}, at0, version))
		}
		b.commit("g", at(0, 1))
		f := must(b.of("g").Read(0, log.ReadOptions{}))
		var records batch.Records
		for v := range f.Batches() {
			for records.Reset(v); records.Next(); {
				if got := must(grouprecord.ReadOffset(records.Record().Value)).Version; got != max(version, 3) {
					t.Errorf("version %d, want that of the topic, %d", got, version)
				}
			}
		}
		records.Close()
		f.Close()
		if must(b.PartitionOf("g")) == must(b.PartitionOf(other)) {
			t.Fatal("both groups are in one partition")
		}
	}
}

// TestDeleteMany deletes more offsets than fit into a batch.
func TestDeleteMany(t *testing.T) {
	const n = 3*rewriteMax/2 + 1
	b := newBed(t, 1, log.Options{})
	var commits []Commit
	var partitions []topic.Partition
	for i := range int32(n) {
		commits, partitions = append(commits, at(i, 1)), append(partitions, part(i))
	}
	for range 2 {
		b.commit("g", commits...)
		if got, err := b.s.Delete(ctx, "g", partitions); got != n || err != nil {
			t.Fatalf("deleted %d, %v, want %d", got, err, n)
		}
		b.same()
	}
	b.commit("g", commits...)
	b.commit("h", commits[:2]...)
	b.commit("h", Commit{Partition: topic.Partition{Topic: "u"}, Offset: 1})
	if got, err := b.s.DeleteTopic(ctx, "t"); got != n+2 || err != nil {
		t.Fatalf("deleted %d, %v, want %d", got, err, n+2)
	}
	if all := must(b.s.Groups(ctx)); len(all) != 1 || all[0].Name != "h" || all[0].Offsets != 1 {
		t.Errorf("got %+v, want the offset of the other topic", all)
	}
	b.commit("g", commits...)
	if err := b.s.DeleteGroup(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	b.same()
	if m := b.s.Metrics(); m != (Metrics{Groups: 1, Offsets: 1}) {
		t.Errorf("got %+v", m)
	}
}

func TestExpire(t *testing.T) {
	const day = 24 * time.Hour
	b := newBed(t, 2, log.Options{})
	b.commit("simple", at(0, 1))
	b.commit("alive", at(0, 1))
	b.group("alive", "consumer", 1)
	b.commit("left", at(0, 1))
	b.group("left", "consumer", 1)
	b.records("torn", grouprecord.AppendKey(nil, grouprecord.TypeClassic, "torn"), []byte{0, 99})
	b.commit("torn", at(0, 1))
	own := at(0, 1)
	own.ExpireMs = at0 + time.Hour.Milliseconds()
	b.commit("own", own)
	own.ExpireMs = at0 + (100 * day).Milliseconds()
	b.commit("own", Commit{Partition: part(1), Offset: 1, ExpireMs: own.ExpireMs})

	expire := func(want int) {
		t.Helper()
		if n := must(b.s.Expire(ctx, ExpireOptions{})); n != want {
			t.Errorf("%d expired, want %d", n, want)
		}
		b.same()
	}
	expire(0)
	b.pass(time.Hour)
	expire(1) // by its own time
	b.want("own", 0, -1, -1)
	b.want("own", 1, 1, 1)
	b.pass(3 * day)
	b.group("left", "consumer", 0) // its last member goes
	b.commit("simple", at(1, 2))
	b.pass(4*day - time.Hour - time.Millisecond)
	expire(0)
	b.pass(time.Millisecond)
	expire(1)
	b.want("simple", 0, -1, -1)
	b.want("simple", 1, 2, 2)
	b.want("left", 0, 1, 1) // not seven days empty yet
	b.pass(3*day - time.Millisecond)
	expire(0)
	b.pass(time.Hour + time.Millisecond)
	expire(2)
	for _, gone := range []string{"simple", "left"} {
		if d, err := b.s.Describe(ctx, gone); !errors.Is(err, ErrUnknownGroup) {
			t.Errorf("%s: got %+v, %v", gone, d, err)
		}
	}
	b.pass(50 * day)
	expire(0)
	b.want("alive", 0, 1, 1)
	b.want("torn", 0, 1, 1)
	if d := must(b.s.Describe(ctx, "torn")); d.Members != -1 {
		t.Errorf("got %+v, want unknown members", d)
	}
}

// TestExpireRead: offsets of a topic that is read for a group are committed again in time,
// unchanged. This is not done if a transaction has a pending offset there, or the offset
// has its own time to expire.
func TestExpireRead(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	const many = rewriteMax + 10
	var c []Commit
	for i := range int32(many) {
		c = append(c, Commit{Partition: part(i), Offset: int64(i), LeaderEpoch: 7, Metadata: "text"})
	}
	c[1].ExpireMs = at0 + (10 * 24 * time.Hour).Milliseconds()
	b.commit("g", c...)
	b.stage("g", 1, at(0, 100))
	read := ExpireOptions{Reads: func(group, topic string) bool { return group == "g" && topic == "t" }}
	end := b.logs[0].Frontiers().LogEnd
	pass := func(d time.Duration, written int64) {
		t.Helper()
		b.pass(d)
		if n := must(b.s.Expire(ctx, read)); n != 0 {
			t.Errorf("%d expired", n)
		}
		now := b.logs[0].Frontiers().LogEnd
		if now-end != written {
			t.Errorf("%d records were written, want %d", now-end, written)
		}
		end = now
	}
	pass(KafkaRetention/2-time.Hour, 0)
	pass(time.Hour, many-2)
	pass(time.Hour, 0)
	got := must(b.s.Fetch(ctx, nil, "g", []topic.Partition{part(2)}, FetchOptions{}))[0]
	if want := (Committed{Partition: part(2), Offset: 2, LeaderEpoch: 7, Metadata: "text", CommitMs: at0 + (KafkaRetention / 2).Milliseconds()}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	b.end("g", 1, true)
	b.want("g", 0, 100, 100)
	b.want("g", 1, 1, 1)
	b.pass(KafkaRetention)
	if n := must(b.s.Expire(ctx, ExpireOptions{})); n != many {
		t.Errorf("%d expired without a reader, want %d", n, many)
	}
}

// TestExpireClock: nothing expires early after the clock was set back.
func TestExpireClock(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.commit("g", at(0, 1))
	b.pass(-100 * 24 * time.Hour)
	if n := must(b.s.Expire(ctx, ExpireOptions{})); n != 0 {
		t.Errorf("%d expired", n)
	}
}

// TestExpireJoined: a group with a new member stays, even if the record of the member is
// not flushed. A group of the consumer protocol without members and offsets expires at
// once, as in Kafka, because it does not record since when it is empty.
func TestExpireJoined(t *testing.T) {
	b := newBed(t, 1, log.Options{Replicated: true})
	seen := func() { b.logs[0].AdvanceHighWatermark(b.logs[0].Frontiers().LogEnd) }
	consumer := grouprecord.AppendKey(nil, grouprecord.Type(3), "new")
	member := grouprecord.AppendString(grouprecord.AppendKey(nil, grouprecord.Type(5), "new"), "m")
	b.group("old", "consumer", 0)
	b.records("new", consumer, []byte{0, 0})
	seen()
	b.pass(KafkaRetention)
	b.group("old", "consumer", 1)
	b.records("new", member, []byte{0, 0})
	end := b.logs[0].Frontiers().LogEnd
	if n := must(b.s.Expire(ctx, ExpireOptions{})); n != 0 || b.logs[0].Frontiers().LogEnd != end {
		t.Errorf("%d expired, %d records were written over those that are joining", n, b.logs[0].Frontiers().LogEnd-end)
	}
	seen()
	for _, group := range []string{"old", "new"} {
		if d, err := b.s.Describe(ctx, group); err != nil || d.Members != 1 {
			t.Errorf("%s: got %+v, %v, want its member", group, d, err)
		}
	}
	b.records("new", member, nil)
	seen()
	b.advanced(func() { must(b.s.Expire(ctx, ExpireOptions{})) })
	if _, err := b.s.Describe(ctx, "new"); !errors.Is(err, ErrUnknownGroup) {
		t.Errorf("got %v, want ErrUnknownGroup", err)
	}
}

// TestExpireEmptyGroup: empty groups without offsets expire at the next check but one, as in Kafka.
func TestExpireEmptyGroup(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	b.group("g", "consumer", 0)
	must(b.s.Expire(ctx, ExpireOptions{}))
	must(b.s.Describe(ctx, "g"))
	b.pass(10 * time.Minute)
	must(b.s.Expire(ctx, ExpireOptions{}))
	if _, err := b.s.Describe(ctx, "g"); !errors.Is(err, ErrUnknownGroup) {
		t.Errorf("got %v, want ErrUnknownGroup", err)
	}
	if n := b.s.MemoryBytes(); n != 0 {
		t.Errorf("%d bytes of memory are left", n)
	}
}

// TestExpire_LongestRetention: clients ask for the largest number to keep an offset for ever.
func TestExpire_LongestRetention(t *testing.T) {
	b := newBed(t, 1, log.Options{})
	c := at(0, 7)
	c.ExpireMs = math.MaxInt64
	b.commit("g", c)
	b.pass(2 * KafkaRetention)
	must(b.s.Expire(ctx, ExpireOptions{}))
	b.want("g", 0, 7, 7)
}
