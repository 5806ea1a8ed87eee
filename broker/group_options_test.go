package broker_test

import (
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// askCoordinator sends a request in its version, and returns the response.
func askCoordinator[R kmsg.Response](w *wire, req kmsg.Request, o ...kmsg.RequestFormatterOpt) R {
	w.t.Helper()
	if err := w.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		w.t.Fatal(err)
	}
	w.send(kmsg.NewRequestFormatter(o...).AppendRequest(nil, req, 1))
	_, body := w.response()
	resp := req.ResponseKind()
	if resp.IsFlexible() {
		body = body[1:] // no tags
	}
	if err := resp.ReadFrom(body); err != nil {
		w.t.Fatal(err)
	}
	return resp.(R)
}

func joinRequest(version int16, group string, metadata []byte) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{Version: version, Group: group, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "worker", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: metadata}}}
}

func commitRequest(version int16, group, metadata string, partitions ...int32) *kmsg.OffsetCommitRequest {
	t := kmsg.OffsetCommitRequestTopic{Topic: "orders"}
	for _, index := range partitions {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: index, Offset: 1, LeaderEpoch: -1, Metadata: &metadata})
	}
	return &kmsg.OffsetCommitRequest{Version: version, Group: group, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{t}}
}

// codesIn returns the error codes of a response that are not 0, wherever they are.
func codesIn(v reflect.Value) (codes []int16) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, codesIn(v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" && v.Field(i).Int() != 0 {
				codes = append(codes, int16(v.Field(i).Int()))
			}
			codes = append(codes, codesIn(v.Field(i))...)
		}
	}
	return codes
}

func wantCodes(w *wire, req kmsg.Request, want ...int16) {
	w.t.Helper()
	if got := codesIn(reflect.ValueOf(askCoordinator[kmsg.Response](w, req))); !reflect.DeepEqual(got, want) {
		w.t.Errorf("%s version %d: codes %v, want %v", kmsg.NameForKey(req.Key()), req.GetVersion(), got, want)
	}
}

// TestGroup_ClosedStore: every version of every API has a code after which its client tries again.
func TestGroup_ClosedStore(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	w := dial(t, b)
	wantCodes(w, commitRequest(8, "g", "", 0))
	if err := b.Store().Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	one := []string{"g"}
	for _, c := range []struct {
		req      kmsg.Request
		min, max int16
		want     int16
	}{
		{&kmsg.FindCoordinatorRequest{CoordinatorKey: "g", CoordinatorKeys: one}, 0, 6, 15},
		{joinRequest(0, "g", nil), 0, 9, 15},
		{&kmsg.SyncGroupRequest{Group: "g", ProtocolType: new("worker"), Protocol: new("p")}, 0, 5, 15},
		{&kmsg.HeartbeatRequest{Group: "g"}, 0, 4, 15},
		{&kmsg.LeaveGroupRequest{Group: "g", Members: make([]kmsg.LeaveGroupRequestMember, 1)}, 0, 5, 15},
		{&kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "m", MemberEpoch: 1}, 0, 1, 15},
		{&kmsg.DescribeGroupsRequest{Groups: one}, 0, 6, 15},
		{&kmsg.ConsumerGroupDescribeRequest{Groups: one}, 0, 1, 15},
		{&kmsg.ListGroupsRequest{}, 0, 5, 15},
		{&kmsg.DeleteGroupsRequest{Groups: one}, 0, 2, 15},
		{&kmsg.OffsetDeleteRequest{Group: "g"}, 0, 0, 15},
		{commitRequest(0, "g", "", 0), 2, 9, 15},
		{&kmsg.TxnOffsetCommitRequest{TransactionalID: "x", Group: "g", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}}, 0, 5, 15},
		{&kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}},
			Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}}, 1, 9, 16},
	} {
		for version := c.min; version <= c.max; version++ {
			c.req.SetVersion(version)
			wantCodes(w, c.req, c.want)
		}
	}
}

func TestGroup_FullDisk(t *testing.T) {
	fs := oncelog.NewMemFS()
	b := start(t, "", broker.Options{Store: oncelog.Options{FS: fs, JournalBytes: 4 << 20}})
	create(t, b, "orders", 1)
	w := dial(t, b)
	large := commitRequest(8, "g", strings.Repeat("x", 4000), make([]int32, 100)...)
	wantCodes(w, large)
	fs.SetCapacity(fs.Used())
	var codes []int16
	for n := 0; codes == nil && n < 1000; n++ {
		codes = codesIn(reflect.ValueOf(askCoordinator[kmsg.Response](w, large)))
	}
	if len(codes) != 100 || codes[0] != 15 {
		t.Errorf("codes %v, want 15 for each offset", codes)
	}
	fs.SetCapacity(0)
	eventually(t, "the commit succeeds", func() bool { return codesIn(reflect.ValueOf(askCoordinator[kmsg.Response](w, large))) == nil })
}

func TestGroup_RefusedRequests(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	w := dial(t, b)
	wantCodes(w, &kmsg.HeartbeatRequest{Version: 4, MemberID: "m"}, 24)
	wantCodes(w, &kmsg.SyncGroupRequest{Version: 3, MemberID: "m"}, 24)
	wantCodes(w, &kmsg.LeaveGroupRequest{Version: 2, MemberID: "m"}, 24)
	wantCodes(w, &kmsg.OffsetDeleteRequest{}, 24)
	wantCodes(w, &kmsg.OffsetDeleteRequest{Group: "g"}, 69)
	wantCodes(w, joinRequest(3, "g", nil))
	wantCodes(w, &kmsg.OffsetDeleteRequest{Group: "g"}, 68)
	wantCodes(w, commitRequest(8, "g", "", 0, 1), 25, 3)

	// Each record has the name of the group: the batch would have 32 MB.
	resp := askCoordinator[*kmsg.OffsetCommitResponse](w, commitRequest(8, strings.Repeat("g", 32767), "", make([]int32, 1000)...))
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != -1 {
		t.Errorf("a commit that is too large has the code %d, want -1", code)
	}
}

// TestGroup_LongestClientID: the member id is made from the client id, and can be read back.
func TestGroup_LongestClientID(t *testing.T) {
	o := broker.Options{Store: oncelog.Options{FS: oncelog.NewMemFS()}}
	b := start(t, "", o)
	w := dial(t, b)
	joined := askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, "g", nil), kmsg.FormatterClientID(strings.Repeat("c", 32767)))
	wantCodes(w, &kmsg.SyncGroupRequest{Version: 3, Group: "g", MemberID: joined.MemberID, Generation: 1})
	stop(t, b)
	wantCodes(dial(t, start(t, "", o)), &kmsg.HeartbeatRequest{Version: 3, Group: "g", MemberID: joined.MemberID, Generation: 1})
}

// TestGroup_MemoryOfMembers: members take no more than their share of the memory, and give it back.
func TestGroup_MemoryOfMembers(t *testing.T) {
	b := start(t, "", broker.Options{RequestBytesMax: 4 << 20, MemoryMax: 8 << 20})
	w := dial(t, b)
	wantCodes(w, joinRequest(3, "huge", make([]byte, 3<<20)), 81)
	var members []string
	for i := range 4 {
		resp := askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, fmt.Sprint(i), make([]byte, 1<<20)))
		if want := []int16{0, 0, 0, 15}[i]; resp.ErrorCode != want {
			t.Fatalf("member %d: code %d, want %d", i, resp.ErrorCode, want)
		}
		members = append(members, resp.MemberID)
	}
	for i, id := range members[:3] {
		wantCodes(w, &kmsg.LeaveGroupRequest{Version: 2, Group: fmt.Sprint(i), MemberID: id})
	}
	eventually(t, "no memory is charged", func() bool { return b.Metrics().MemoryBytes == 0 })
}

// TestGroup_MemoryOfManyGroups: a group that has members rebalances when there is no room for new groups.
func TestGroup_MemoryOfManyGroups(t *testing.T) {
	w := dial(t, start(t, "", broker.Options{RequestBytesMax: 1 << 20, MemoryMax: 1 << 20}))
	joined := askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, "running", nil))
	for i := 0; askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, fmt.Sprint(i), nil)).ErrorCode == 0; i++ {
		if i > 1000 {
			t.Fatal("there is no limit")
		}
	}
	wantCodes(w, &kmsg.SyncGroupRequest{Version: 3, Group: "running", MemberID: joined.MemberID, Generation: joined.Generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, 20_000)}}})
}

// TestGroup_MemoryOfOffsets: when offsets take all that they may, there are no new ones and no new
// groups until some are deleted. Those that exist can be committed.
func TestGroup_MemoryOfOffsets(t *testing.T) {
	sample.Slow(t)
	b := start(t, "", broker.Options{RequestBytesMax: 1 << 20, MemoryMax: 8 << 20, Store: oncelog.Options{Durability: oncelog.DurabilityOS}})
	create(t, b, "orders", 1)
	w := dial(t, b)
	name := func(i int) string { return fmt.Sprint(i, strings.Repeat("g", 32_000)) }
	n := 0
	for ; n < 3000 && codesIn(reflect.ValueOf(askCoordinator[kmsg.Response](w, commitRequest(8, name(n), "", 0)))) == nil; n++ {
	}
	if n < 2000 || n > 2200 {
		t.Fatalf("%d groups of 32 kB fit into 64 MiB", n)
	}
	wantCodes(w, commitRequest(8, "new", "", 0), 28)
	wantCodes(w, joinRequest(3, "new", nil), 44)
	wantCodes(w, commitRequest(8, name(0), "", 0))
	deletion := &kmsg.DeleteGroupsRequest{}
	for i := range 20 {
		deletion.Groups = append(deletion.Groups, name(i))
	}
	wantCodes(w, deletion)
	wantCodes(w, &kmsg.ListGroupsRequest{Version: 4, StatesFilter: []string{"Stable"}})
	wantCodes(w, commitRequest(8, "new", "", 0))
}

// TestGroup_Expired: what has expired in the store is unknown to the broker.
func TestGroup_Expired(t *testing.T) {
	b := start(t, "", broker.Options{Store: oncelog.Options{OffsetsRetention: time.Millisecond}})
	w := dial(t, b)
	joined := askCoordinator[*kmsg.JoinGroupResponse](w, joinRequest(3, "g", nil))
	wantCodes(w, &kmsg.LeaveGroupRequest{Version: 2, Group: "g", MemberID: joined.MemberID})
	eventually(t, "the group is dead", func() bool {
		if _, err := b.Store().Groups().Expire(t.Context()); err != nil {
			t.Fatal(err)
		}
		return askCoordinator[*kmsg.DescribeGroupsResponse](w, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}).Groups[0].State == "Dead"
	})
	if n := owner.Inside(b.Store().Groups()).MemoryBytes(); n != 0 {
		t.Errorf("the store has %d bytes of groups", n)
	}
}

// TestGroup_OffsetsExpireAfterSevenDays: unlike a store that a program opens, a broker has Kafka's default.
func TestGroup_OffsetsExpireAfterSevenDays(t *testing.T) {
	var ahead atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	b := start(t, "", broker.Options{Store: oncelog.Options{Now: now}})
	create(t, b, "t", 1)
	groups := b.Store().Groups()
	offset := oncelog.OffsetOf(oncelog.TopicPartition{Topic: "t"}, 0)
	if err := groups.Commit(t.Context(), "g", []oncelog.OffsetCommit{offset}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	for hour := 1; hour <= 7*24+1; hour++ {
		ahead.Add(int64(time.Hour))
		if _, err := groups.Expire(t.Context()); err != nil {
			t.Fatal(err)
		}
		kept, err := groups.FetchAll(t.Context(), nil, "g", false)
		if err != nil || (hour < 7*24 && len(kept) != 1) || (hour > 7*24 && len(kept) != 0) {
			t.Fatalf("after %d hours, the group has %d offsets: %v", hour, len(kept), err)
		}
	}
}

// TestGroup_RegexHiddenTopic: a regular expression matches no topic that the user may not describe.
func TestGroup_RegexHiddenTopic(t *testing.T) {
	b := start(t, "", broker.Options{Access: broker.AccessOptions{Enforce: true, AllowWithoutRule: true}})
	create(t, b, "open", 1)
	create(t, b, "other", 3)
	w := dial(t, b)
	wantCodes(w, &kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "other", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}})
	req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "m", RebalanceTimeoutMillis: 10_000,
		SubscribedTopicRegex: new("o.*"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	eventually(t, "the member has partitions", func() bool {
		resp := askCoordinator[*kmsg.ConsumerGroupHeartbeatResponse](w, req)
		req.MemberEpoch = resp.MemberEpoch
		for _, topic := range resp.Assignment.Topics {
			if len(topic.Partitions) != 1 {
				t.Fatalf("the member has %v", resp.Assignment.Topics)
			}
		}
		return len(resp.Assignment.Topics) > 0
	})
}
