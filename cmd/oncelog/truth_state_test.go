package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// stateTruths returns the scenarios with expected results for transactions or groups:
// directories with the folders data and truth.
func stateTruths(t testing.TB, file string) (scenarios []string) {
	t.Helper()
	for _, pattern := range []string{"*", "*/*"} {
		found, err := kafkadir.Glob(filepath.Join(clitest.KafkaDir, pattern, "truth", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range found {
			scenario := filepath.Dir(filepath.Dir(path))
			if _, err := os.Stat(filepath.Join(scenario, "data", "meta.properties")); err == nil {
				scenarios = append(scenarios, strings.TrimPrefix(scenario, clitest.KafkaDir+"/"))
			}
		}
	}
	if len(scenarios) == 0 {
		t.Fatalf("no truth in %s", file)
	}
	return scenarios
}

// truthObjects reads a file with expected results.
func truthObjects(t testing.TB, scenario, file string) []clitest.Object {
	t.Helper()
	return kafkadir.Lines[clitest.Object](t, filepath.Join(clitest.KafkaDir, scenario, "truth", file))
}

// lookOnly runs a command on the data of a scenario, which must not change.
func lookOnly(t testing.TB, scenario string, args ...string) (kinds map[string][]clitest.Object, code int) {
	t.Helper()
	dir := filepath.Join(clitest.KafkaDir, scenario, "data")
	before := fileStates(t, dir)
	kinds, stderr, code := runJSON(t, slices.Concat(args[:2], []string{dir}, metadataOf(t, scenario, dir), args[2:])...)
	says := func(what string) bool { return strings.Contains(stderr, what) }
	if stderr != "" && !says(": no transactional id was used") && !says(": no group has") && !says("has no partition of the topic") {
		t.Errorf("%s: %v: %s", scenario, args, stderr)
	}
	if after := fileStates(t, dir); !maps.Equal(before, after) {
		t.Errorf("%s: %v changed the directory", scenario, args)
	}
	return kinds, code
}

// openIn returns the ongoing transactions that Kafka reported: the first offset by partition
// and producer id.
func openIn(t testing.TB, scenario string) map[string]map[string]int64 {
	t.Helper()
	found, err := kafkadir.Glob(filepath.Join(clitest.KafkaDir, scenario, "truth", "*", "partition.json"))
	if err != nil || len(found) == 0 {
		t.Fatalf("%s: %v, %v", scenario, found, err)
	}
	all := map[string]map[string]int64{}
	for _, path := range found {
		name := filepath.Base(filepath.Dir(path))
		all[name] = map[string]int64{}
		for _, p := range kafkadir.Lines[clitest.Object](t, path)[0]["producers"].([]any) {
			if first := clitest.Object(p.(map[string]any)).Number(t, "txn_start"); first >= 0 {
				all[name][clitest.Object(p.(map[string]any)).Text("producer_id")] = first
			}
		}
	}
	return all
}

// TestTxn_SameAsKafka compares list and describe with the results of Kafka's ListTransactions,
// DescribeTransactions and DescribeProducers.
func TestTxn_SameAsKafka(t *testing.T) {
	sample.Slow(t)
	ids, participants := 0, 0
	for _, scenario := range stateTruths(t, "transactions.jsonl") {
		want := truthObjects(t, scenario, "transactions.jsonl")
		kinds, code := lookOnly(t, scenario, "txn", "list")
		got, wantCode := kinds["transaction"], ui.ExitOK
		if _, err := os.Stat(filepath.Join(clitest.KafkaDir, scenario, "data", "__transaction_state-0")); err != nil {
			wantCode = ui.ExitFailed // it may be in another directory of the node
		}
		if code != wantCode || len(got) != len(want) {
			t.Errorf("%s: exit code %d, %d ids, want %d", scenario, code, len(got), len(want))
			continue
		}
		open := openIn(t, scenario)
		for n, w := range want {
			sameTransaction(t, scenario, w, got[n])
			ids++
			kinds, code := lookOnly(t, scenario, "txn", "describe", w.Text("transactional_id"))
			if code != ui.ExitOK || len(kinds["transaction"]) != 1 {
				t.Errorf("%s: describe %s: exit code %d, %v", scenario, w.Text("transactional_id"), code, kinds)
				continue
			}
			sameTransaction(t, scenario, w, kinds["transaction"][0])
			participants += sameParticipants(t, scenario, w, kinds["partition"], open)
		}
	}
	t.Logf("%d transactional ids, %d partitions of open transactions", ids, participants)
	if ids == 0 || participants == 0 {
		t.Error("nothing compared")
	}
}

func sameTransaction(t *testing.T, scenario string, kafka, ours clitest.Object) {
	t.Helper()
	partitions, _ := kafka["partitions"].([]any)
	start := kafka.Text("start_ms")
	if start == "-1" {
		start = "null"
	}
	for name, want := range map[string]string{
		"transactional_id": kafka.Text("transactional_id"), "state": kafka.Text("state"), "producer_id": kafka.Text("producer_id"),
		"epoch": kafka.Text("epoch"), "timeout_ms": kafka.Text("timeout_ms"), "start_ms": start, "partitions": strconv.Itoa(len(partitions)),
	} {
		if got := ours.Text(name); got != want {
			t.Errorf("%s: %s of %s is %s, want %s", scenario, name, kafka.Text("transactional_id"), got, want)
		}
	}
	if open := kafka.Text("state") == "Ongoing"; (ours.Text("open_for_ms") != "null") != open {
		t.Errorf("%s: %s is open for %s", scenario, kafka.Text("transactional_id"), ours.Text("open_for_ms"))
	}
}

// sameParticipants compares the partitions of an ongoing transaction. The records that it holds
// back are those that a read_uncommitted consumer received from its start on.
func sameParticipants(t *testing.T, scenario string, kafka clitest.Object, ours []clitest.Object, open map[string]map[string]int64) int {
	t.Helper()
	var names []string
	for _, p := range kafka["partitions"].([]any) {
		names = append(names, fmt.Sprint(p))
	}
	if len(ours) != len(names) {
		t.Errorf("%s: %v, want the partitions %q", scenario, ours, names)
		return 0
	}
	for _, p := range ours {
		name, id := p.Text("partition"), kafka.Text("producer_id")
		about := truthObjects(t, scenario, name+"/partition.json")[0]
		first, written := open[name][id]
		want := "null"
		if written {
			want = strconv.FormatInt(first, 10)
		}
		lowest := max(about.Number(t, "lso"), about.Number(t, "log_start")) // Kafka may report one below the log start
		held := 0
		if !slices.Contains(names, name) || p.Text("first_offset") != want || p.Number(t, "last_stable") != lowest || p.Text("log_end") != about.Text("hw") ||
			p.Text("holds_back") != strconv.FormatBool(written && first <= lowest) {
			t.Errorf("%s: %v, want first offset %s, last stable %d, end %s", scenario, p, want, lowest, about.Text("hw"))
		}
		if lowest == about.Number(t, "hw") {
			continue
		}
		for _, r := range truthObjects(t, scenario, name+"/records.jsonl") {
			if r.Number(t, "offset") >= lowest {
				held++
			}
		}
		if p.Text("held_records") != strconv.Itoa(held) || p.Number(t, "held_bytes") <= 0 {
			t.Errorf("%s: %v, want %d records held back", scenario, p, held)
		}
	}
	return len(ours)
}

// TestHanging_SameAsKafka looks for transactions that are ongoing in partitions and that
// Kafka's coordinator did not list.
func TestHanging_SameAsKafka(t *testing.T) {
	sample.Slow(t)
	count := 0
	for _, scenario := range stateTruths(t, "transactions.jsonl") {
		var want, got []string
		listed := map[string]bool{}
		for _, w := range truthObjects(t, scenario, "transactions.jsonl") {
			for _, p := range w["partitions"].([]any) {
				listed[fmt.Sprint(p, " ", w.Text("producer_id"))] = true
			}
		}
		for name, producers := range openIn(t, scenario) {
			for id, first := range producers {
				if at := name + " " + id; !listed[at] {
					want = append(want, fmt.Sprintf("%s from %d", at, first))
				}
			}
		}
		captured := truthObjects(t, scenario, "capture.json")[0].Number(t, "captured_at")
		kinds, code := lookOnly(t, scenario, "txn", "hanging", "--at", fmt.Sprintf("@%d", captured+21*60*1000))
		for _, h := range kinds["hanging"] {
			got = append(got, fmt.Sprintf("%s %s from %s", h.Text("partition"), h.Text("producer_id"), h.Text("first_offset")))
		}
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(got, want) || (code == ui.ExitDamaged) != (len(want) > 0) || code == ui.ExitFailed {
			t.Errorf("%s: exit code %d, hanging %q, want %q", scenario, code, got, want)
		}
		count += len(want)
		// At that time they were too young.
		if kinds, code := lookOnly(t, scenario, "txn", "hanging", "--at", fmt.Sprintf("@%d", captured)); code != ui.ExitOK || len(kinds["hanging"]) > 0 {
			t.Errorf("%s: at the time of the capture: exit code %d, %v", scenario, code, kinds["hanging"])
		}
	}
	if count == 0 {
		t.Error("nothing compared")
	}
}

// TestGroup_SameAsKafka compares list and describe with the results of Kafka's ListGroups and
// OffsetFetch. The lag must be the number of records that Kafka's consumer received after the
// offset.
func TestGroup_SameAsKafka(t *testing.T) {
	sample.Slow(t)
	groups, offsets, pending, lags := 0, 0, 0, 0
	for _, scenario := range stateTruths(t, "groups.jsonl") {
		kinds, code := lookOnly(t, scenario, "group", "list")
		if code != ui.ExitOK {
			t.Errorf("%s: exit code %d", scenario, code)
		}
		sameGroups(t, scenario, kinds["group"])
		groups += len(kinds["group"])
		want := offsetTruths(t, scenario)
		for _, g := range kinds["group"] {
			name := g.Text("group")
			for _, isolation := range []string{"read_uncommitted", "read_committed"} {
				kinds, code := lookOnly(t, scenario, "group", "describe", name, "--isolation", isolation)
				if code != ui.ExitOK {
					t.Errorf("%s: describe %q: exit code %d", scenario, name, code)
				}
				o, l := sameOffsets(t, scenario, want[name], kinds["offset"], isolation)
				offsets, lags = offsets+o, lags+l
				for _, p := range kinds["pending"] {
					want[name].unstable[p.Text("topic")+"-"+p.Text("partition")]++
					if id := idOfProducer(t, scenario, p.Text("producer_id")); p.Text("transactional_id") != id {
						t.Errorf("%s: %v, want the transactional id %q", scenario, p, id)
					}
				}
				for at, n := range want[name].unstable {
					if n == 0 {
						t.Errorf("%s: group %q: nothing is pending for %s", scenario, name, at)
					}
					want[name].unstable[at], pending = 0, pending+1
				}
				if len(kinds["pending"]) != len(want[name].unstable) {
					t.Errorf("%s: group %q: %v is pending, want %v", scenario, name, kinds["pending"], want[name].unstable)
				}
			}
		}
	}
	t.Logf("%d groups, %d offsets, %d of them with a lag, %d pending", groups, offsets, lags, pending)
	if groups == 0 || offsets == 0 || lags == 0 || pending == 0 {
		t.Error("nothing compared")
	}
}

// idOfProducer returns the transactional id that Kafka listed with a producer id.
func idOfProducer(t *testing.T, scenario, producer string) string {
	t.Helper()
	for _, w := range truthObjects(t, scenario, "transactions.jsonl") {
		if w.Text("producer_id") == producer {
			return w.Text("transactional_id")
		}
	}
	return ""
}

// sameGroups compares names and types. Kafka also uses the type classic for a group without
// members that only has committed offsets.
func sameGroups(t *testing.T, scenario string, ours []clitest.Object) {
	t.Helper()
	var want, got []string
	for _, g := range truthObjects(t, scenario, "groups.jsonl") {
		want = append(want, fmt.Sprintf("%q %s", g.Text("group"), g.Text("type")))
	}
	for _, g := range ours {
		kind := map[string]string{"simple": "Classic", "classic": "Classic", "consumer": "Consumer"}[g.Text("type")]
		got = append(got, fmt.Sprintf("%q %s", g.Text("group"), kind))
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%s: groups %q, want %q", scenario, got, want)
	}
}

// offsetTruth has the offsets of a group by partition.
type offsetTruth struct {
	committed map[string]clitest.Object
	unstable  map[string]int
}

func offsetTruths(t testing.TB, scenario string) map[string]*offsetTruth {
	t.Helper()
	all := map[string]*offsetTruth{}
	for _, line := range truthObjects(t, scenario, "group_offsets.jsonl") {
		g := all[line.Text("group")]
		if g == nil {
			g = &offsetTruth{map[string]clitest.Object{}, map[string]int{}}
			all[line.Text("group")] = g
		}
		for _, o := range line["offsets"].([]any) {
			c := clitest.Object(o.(map[string]any))
			at := c.Text("topic") + "-" + c.Text("partition")
			switch {
			case c.Text("error") != "0":
				g.unstable[at] = 0
			case line["require_stable"] == false && line.Text("topics") == "all":
				g.committed[at] = c
			}
		}
	}
	return all
}

func sameOffsets(t *testing.T, scenario string, want *offsetTruth, ours []clitest.Object, isolation string) (offsets, lags int) {
	t.Helper()
	seen := 0
	for _, o := range ours {
		at := o.Text("topic") + "-" + o.Text("partition")
		c, committed := want.committed[at]
		if !committed {
			if _, unstable := want.unstable[at]; !unstable || o.Text("offset") != "null" {
				t.Errorf("%s: %v is not committed", scenario, o)
			}
			continue
		}
		seen++
		epoch := c.Text("leader_epoch")
		if epoch == "-1" {
			epoch = "null"
		}
		if o.Text("offset") != c.Text("offset") || o.Text("leader_epoch") != epoch || o.Text("metadata") != c.Text("metadata") {
			t.Errorf("%s: %v, want %v", scenario, o, c)
		}
		if sameLag(t, scenario, at, o, isolation) {
			lags++
		}
	}
	if seen != len(want.committed) {
		t.Errorf("%s: %v, want %v", scenario, ours, want.committed)
	}
	return seen, lags
}

// sameLag compares the lag with the records that a consumer received.
func sameLag(t *testing.T, scenario, at string, o clitest.Object, isolation string) bool {
	t.Helper()
	if _, err := kafkadir.Stat(filepath.Join(clitest.KafkaDir, scenario, "truth", at)); err != nil {
		if o.Text("log_end") != "null" || o.Text("lag") != "null" {
			t.Errorf("%s: %v, but there is no such partition", scenario, o)
		}
		return false
	}
	about := truthObjects(t, scenario, at+"/partition.json")[0]
	if o.Text("last_stable") != about.Text("lso") || o.Text("log_end") != about.Text("hw") {
		t.Errorf("%s: %v, want last stable %s, end %s", scenario, o, about.Text("lso"), about.Text("hw"))
	}
	offset := o.Number(t, "offset")
	if offset < about.Number(t, "log_start") || offset > about.Number(t, "hw") {
		if o.Text("lag") != "null" {
			t.Errorf("%s: %v, but the offset lies outside of the log", scenario, o)
		}
		return false
	}
	want := 0
	for _, r := range truthObjects(t, scenario, at+"/records.jsonl") {
		if r.Number(t, "offset") >= offset && (isolation == "read_uncommitted" || r["committed"] == true) {
			want++
		}
	}
	if o.Text("lag") != strconv.Itoa(want) || o["lag_exact"] != true {
		t.Errorf("%s: %v, want a lag of %d", scenario, o, want)
	}
	return true
}
