package admin

import (
	"fmt"
	"html"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/brokerstatus"
)

var (
	tagPattern  = regexp.MustCompile(`<[^>]*>`)
	rowPattern  = regexp.MustCompile(`(?s)<tr><td.*?</tr>`)
	cellPattern = regexp.MustCompile(`(?s)<td.*?</td>`)
)

// rowsOf returns the rows of the table below the heading with an id, as texts with "|" between the cells.
func rowsOf(page, id string) (rows []string) {
	_, section, _ := strings.Cut(page, `<h2 id="`+id+`"`)
	section, _, _ = strings.Cut(section, "<h2")
	for _, row := range rowPattern.FindAllString(section, -1) {
		cells := cellPattern.FindAllString(row, -1)
		for i := range cells {
			cells[i] = html.UnescapeString(strings.TrimSpace(tagPattern.ReplaceAllString(cells[i], "")))
		}
		rows = append(rows, strings.Join(cells, "|"))
	}
	return rows
}

// wantRows checks all rows of a table. In a pattern, "*" stands for any text within a cell.
func wantRows(t *testing.T, page, id string, patterns ...string) {
	t.Helper()
	got := rowsOf(page, id)
	if !slices.EqualFunc(got, patterns, func(row, pattern string) bool {
		pattern = strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, `[^|]*`)
		return regexp.MustCompile("^" + pattern + "$").MatchString(row)
	}) {
		t.Errorf("the table %s has the rows %q, want %q", id, got, patterns)
	}
}

// await waits until check returns "". Any other result says what is missing.
func await(t *testing.T, check func() string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		missing := check()
		if missing == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(missing)
		}
	}
}

// storeOffset commits an offset without a client, which is faster and accepts every name.
func (b *bed) storeOffset(group, topic string, partition int32, offset int64) {
	commit := oncelog.OffsetCommit{Partition: oncelog.TopicPartition{Topic: topic, Index: partition}, Offset: offset,
		LeaderEpoch: -1, Metadata: "secret metadata"}
	groups := b.broker.Store().Groups()
	must(b.T, groups.Commit(b.Context(), group, []oncelog.OffsetCommit{commit}, oncelog.CommitOptions{}))
}

// join makes a client the only member of a classic group. Its assignment has user data.
func (b *bed) join(c *kgo.Client, group, protocol, topic string, partitions []int32) {
	join := kmsg.JoinGroupRequest{Group: group, ProtocolType: protocol, SessionTimeoutMillis: 600_000,
		RebalanceTimeoutMillis: 600_000, InstanceID: new("a"),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "own"}}}
	joined, err := join.RequestWith(b.Context(), c)
	must(b.T, err)
	assignment := kmsg.ConsumerMemberAssignment{UserData: []byte("secret"),
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: partitions}}}
	sync := kmsg.SyncGroupRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID,
		ProtocolType: &protocol, Protocol: joined.Protocol, GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}}}
	synced, err := sync.RequestWith(b.Context(), c)
	must(b.T, err)
	must(b.T, kerr.ErrorForCode(synced.ErrorCode))
}

func TestTopicPage_PartitionsAndGroups(t *testing.T) {
	b := heldBed(t, "billing-7", "shipping")
	b.storeOffset("beyond", "orders", 0, 5)
	page := b.want("/topics/orders", http.StatusOK, `href="../groups/shipping"`, "<dt>offsets</dt><dd>7</dd>")
	empty, filled := "0|0 B|1|0|0|", "1|* B|1|0|7|4 offsets blocked by a transaction"
	wantRows(t, page, "partitions", empty, filled)
	wantRows(t, b.want("/topics/orders?sort=size", http.StatusOK), "partitions", filled, empty)
	wantRows(t, page, "groups", "beyond|Empty|0|unknown|· 1 partition is unreadable*",
		"shipping|Empty|0|6|· 4 blocked by a transaction")
	for _, path := range []string{"/topics/orders?all", "/groups/beyond?all", "/groups/shipping?all", "/search?all"} {
		if strings.Contains(b.want(path, http.StatusOK), "secret") {
			t.Errorf("%s shows a record or the metadata of an offset", path)
		}
	}
	for _, path := range []string{"/topics/b", "/topics/", "/topics/%3Cimg%3E%00", "/groups/b", "/groups/?id=00"} {
		if strings.Contains(b.want(path, http.StatusNotFound, "There is no such"), "<img") {
			t.Errorf("%s does not escape the name", path)
		}
	}
}

// TestTopicPage_Configuration compares the page with the response to DescribeConfigs.
func TestTopicPage_Configuration(t *testing.T) {
	b := newBed(t, broker.Options{Topics: map[string]string{"segment.ms": "90000"}})
	client := kadm.NewClient(b.client())
	_, err := client.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("3600000")}, "orders")
	must(t, err)
	wantRows(t, b.want("/topics/orders", http.StatusOK), "configuration", "cleanup.policy|delete|default",
		"max.message.bytes|1048588 · 1.0 MiB|default", "retention.bytes|-1 · no limit|default",
		"retention.ms|3600000 · 1 h 0 min|this topic", "segment.bytes|1073741824 · 1.0 GiB|default",
		"segment.ms|90000 · 1 min 30 s|broker properties")
	described, err := client.DescribeTopicConfigs(t.Context(), "orders")
	must(t, err)
	var got, want []string
	for _, c := range described[0].Configs {
		want = append(want, c.Key+"|"+nameText(c.MaybeValue()))
	}
	for _, row := range rowsOf(b.want("/topics/orders?all=configuration", http.StatusOK), "configuration") {
		got = append(got, regexp.MustCompile(`^[^|]*\|[^| ]*`).FindString(row))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the page has %q, want %q", got, want)
	}
}

func TestGroupPage_Members(t *testing.T) {
	b := newBed(t, broker.Options{})
	b.topic("orders", 3, oncelog.CleanupDelete)
	b.produce(b.client(), "orders", 1, 5)
	b.produce(b.client(), "orders", 2, 1)
	for group, protocol := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		b.storeOffset(group, "orders", 1, 2)
		c := b.client(append(protocol, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
			kgo.ClientID("<app>"), kgo.InstanceID("pod-0"))...)
		must(t, c.PollFetches(t.Context()).Err())
		id, _ := c.GroupMetadata()
		page := b.want("/groups/"+group, http.StatusOK, "<dd>Stable</dd>", "<dt>protocol</dt><dd>"+group)
		wantRows(t, page, "members", id+"instance pod-0|<app>|*127.0.0.1|4|orders 0–2")
		wantRows(t, page, "partitions", "orders|1|3|2|5|* ago|"+id, "orders|2|1|none|1||"+id, "orders|0|0|none|0||"+id)
	}
}

// TestGroupPage_OtherAssignors: an assignment with user data, as in Kafka Streams, counts for the lag. One of another
// protocol, as in Kafka Connect, is unknown.
func TestGroupPage_OtherAssignors(t *testing.T) {
	b := newBed(t, broker.Options{})
	b.topic("orders", 2, oncelog.CleanupDelete)
	c := b.client()
	b.produce(c, "orders", 1, 5)
	for protocol, want := range map[string]string{"consumer": "*|*|*|5|orders 1", "connect": "*|*|*|unknown|unknown"} {
		b.join(c, protocol, protocol, "orders", []int32{1})
		wantRows(t, b.want("/groups/"+protocol, http.StatusOK), "members", want)
	}
}

func TestAssignment_Ranges(t *testing.T) {
	for want, indexes := range map[string][]int32{
		"4": {4}, "0–3, 7, 9–10": {0, 1, 2, 3, 7, 9, 10},
		"0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22 and 3 more": {0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 25, 26},
	} {
		if got := (assignment{indexes: indexes}).Ranges(); got != want {
			t.Errorf("%v: got %q, want %q", indexes, got, want)
		}
	}
}

func TestSearch_TopicsAndGroups(t *testing.T) {
	b := newBed(t, broker.Options{})
	for _, name := range []string{"old-orders", "orders", "payments"} {
		b.topic(name, 1, oncelog.CleanupDelete)
	}
	for _, name := range []string{"Orders/eu", "a\nb", "billing"} {
		b.storeOffset(name, "payments", 0, 0)
	}
	page := b.want("/search?q=+ORDERS+", http.StatusOK)
	wantRows(t, page, "topics", "orders|1|*|0|delete|", "old-orders|1|*|0|delete|")
	wantRows(t, page, "groups", "Orders/eu|Empty|0|0|")
	wantRows(t, b.want("/search?q="+url.QueryEscape(`a\nb`), http.StatusOK), "groups", `"a\nb"|Empty|0|0|`)
	page = b.want("/search?q="+url.QueryEscape(`"><img>`), http.StatusOK, "0 matches")
	if strings.Contains(page, "<img") || strings.Contains(page, "http-equiv") {
		t.Error("the search page does not escape the query, or loads itself again")
	}
	b.want("/", http.StatusOK, "payments", "billing") // the search has not changed the shared survey
}

// TestPage_Follower: each page of a follower links to the same page of the leader, and shows no member count.
func TestPage_Follower(t *testing.T) {
	t.Parallel()
	peers, listeners := map[int32]string{}, map[int32]net.Listener{}
	for node := range int32(3) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		peers[node], listeners[node] = l.Addr().String(), l
	}
	var nodes []*bed
	for node := range int32(3) {
		nodes = append(nodes, newBedIn(t, t.TempDir(), broker.Options{
			Declared: []broker.DeclaredTopic{{Name: "orders", Partitions: 1}},
			Cluster: &cluster.Options{Node: node, Peers: peers, Listener: listeners[node], FreeBytesMin: 1,
				URL: fmt.Sprintf("http://node%d.example/admin", node)}}))
	}
	await(t, func() string { // the leader may change at any time
		leader := nodes[0].broker.Node().Status().Leader
		if leader < 0 {
			return "there is no leader"
		}
		commit := []oncelog.OffsetCommit{{Partition: oncelog.TopicPartition{Topic: "orders"}, LeaderEpoch: -1}}
		err := nodes[leader].broker.Store().Groups().Commit(t.Context(), "a/b", commit, oncelog.CommitOptions{})
		if err != nil {
			return err.Error()
		}
		for path, text := range map[string]string{
			"/": "<h3>Throughput</h3>", "/topics/orders": "the leader also shows the defaults", "/search?q=a": "a/b",
			"/groups/?id=" + digestOf("a/b"): "<dt>members</dt><dd>unknown</dd>",
		} {
			_, page := nodes[(leader+1)%3].get(path)
			link := fmt.Sprintf(`<a href="http://node%d.example/admin%s">Open this page on the leader`, leader, path)
			if !strings.Contains(page, link) || !strings.Contains(page, text) ||
				strings.Contains(page, "Produce latency") {
				return fmt.Sprintf("%s of a follower is %s", path, page)
			}
			if _, page = nodes[leader].get(path); strings.Contains(page, `id="leader"`) {
				return fmt.Sprintf("%s of the leader is %s", path, page)
			}
		}
		return ""
	})
}

// frontOf returns the front page for a survey.
func frontOf(s *survey) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	render(w, http.StatusOK, "front.gohtml", &frontView{frame: newFrame(r, s)})
	return w.Body.String()
}

func TestPage_UnknownIsNotZero(t *testing.T) {
	now := time.Now()
	status := &cluster.Status{Node: 1, Leader: -1, Members: []cluster.MemberStatus{
		{Node: 1, Voter: true, Alive: true, LastContact: now, FreeBytes: -1},
		{Node: 2, Voter: true, LastContact: now, Lag: 3}}}
	s := &surveyor{survey: &survey{At: now, Cluster: status,
		Topics: []topicState{{Name: "a", Partitions: 1, Unreadable: 1},
			{Name: "b", Partitions: 2, Unreadable: 1, Bytes: 70, Offsets: 1}},
		Holders: []*holder{{Held: []heldPartition{{Offsets: 1}}}}}}
	s.Groups = []groupState{s.sumLags(brokerstatus.Group{Name: "new"}, nil)}
	page := frontOf(s.survey)
	wantRows(t, page, "nodes", "1 (this one)|*|*|waiting for a leader|unknown|unknown|now|*",
		"2|*|*|not responding|at least 3|0 B|* ago|*")
	wantRows(t, page, "topics", "a|1|unknown|unknown|unknown|", "b|2|at least 70 B|at least 1|unknown|")
	wantRows(t, page, "groups", "new|unknown|")
	if !strings.Contains(page, "<b>1 offset</b>") || strings.Contains(page, `id="leader"`) {
		t.Errorf("the page is %s", page)
	}

	status.Leader = 2 // of a release that publishes no address
	page = frontOf(s.survey)
	if !strings.Contains(page, "It has not published") || strings.Contains(page, "Open this") {
		t.Errorf("the page is %s", page)
	}
	wantRows(t, page, "nodes", "1 (this one)|*|*|not in sync|0|unknown|now|*", "2|*|*|not responding|3|0 B|* ago|*")
}
