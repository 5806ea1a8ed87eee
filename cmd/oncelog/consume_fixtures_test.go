package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// consumerTruth is what Kafka's consumer and admin client returned for a partition.
type consumerTruth struct {
	name string // scenario/partition
	data string // the log directory
	tp   topic.Partition

	records []clitest.Object // as a read_uncommitted consumer received them, except for "committed"
	only    []clitest.Object // those that a read_committed consumer received
	about   kafkadir.Partition
	lists   []kafkadir.Offset
}

// gaps reports whether offsets are missing, because the log was compacted, or repeated.
func (c *consumerTruth) gaps() bool {
	return strings.HasPrefix(c.name, "compact/kv") || strings.Contains(c.name, "/refused")
}

// of returns what a consumer at an isolation level receives from an offset on.
func (c *consumerTruth) of(t testing.TB, isolation string, from int64) []clitest.Object {
	all := c.records
	if isolation == "read_committed" {
		all = c.only
	}
	return slices.DeleteFunc(slices.Clone(all), func(o clitest.Object) bool { return o.Number(t, "offset") < from })
}

// consumerTruths reads the expected results for the partitions of one scenario.
func consumerTruths(t testing.TB, scenario string) (all []*consumerTruth) {
	t.Helper()
	truth := filepath.Join(clitest.KafkaDir, scenario, "truth")
	entries, err := kafkadir.ReadDir(truth)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		tp, err := topic.ParseDir(e.Name())
		if err != nil || !e.IsDir() {
			continue
		}
		c := &consumerTruth{name: scenario + "/" + e.Name(), data: filepath.Join(clitest.KafkaDir, scenario, "data"), tp: tp}
		c.records = kafkadir.Lines[clitest.Object](t, filepath.Join(truth, e.Name(), "records.jsonl"))
		for _, o := range c.records {
			committed := o["committed"] == true
			delete(o, "committed")
			if committed {
				c.only = append(c.only, o)
			}
		}
		c.about = kafkadir.Read[kafkadir.Partition](t, filepath.Join(truth, e.Name(), "partition.json"))
		c.lists = kafkadir.Lines[kafkadir.Offset](t, filepath.Join(truth, e.Name(), "list_offsets.jsonl"))
		all = append(all, c)
	}
	return all
}

// consume runs the command on the partition.
func (c *consumerTruth) consume(t testing.TB, data, isolation, from string) (got []clitest.Object, stderr string, code int) {
	t.Helper()
	kinds, stderr, code := runJSON(t, "consume", data, "--topic", c.tp.Topic, "--partition", strconv.Itoa(int(c.tp.Index)), "--isolation", isolation, "--from", from)
	for kind := range kinds {
		if kind != "record" {
			t.Errorf("%s: a line of kind %s", c.name, kind)
		}
	}
	return kinds["record"], stderr, code
}

// same compares delivered records with the expected ones, field by field.
func (c *consumerTruth) same(t testing.TB, what string, got, want []clitest.Object) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s, %s: %d records, want %d", c.name, what, len(got), len(want))
		return
	}
	for i := range got {
		o := maps.Clone(got[i])
		delete(o, "kind")
		if o.Number(t, "partition") != int64(c.tp.Index) {
			t.Errorf("%s, %s: record %d names partition %s", c.name, what, i, o.Text("partition"))
		}
		delete(o, "partition")
		for _, name := range []string{"key", "value"} { // the expected results have only a hash of long ones
			if want[i][name+"_sha256"] == nil {
				continue
			}
			b, err := hex.DecodeString(o.Text(name))
			if err != nil {
				t.Fatalf("%s, %s: %v", c.name, what, err)
			}
			sum := sha256.Sum256(b)
			delete(o, name)
			o[name+"_bytes"], o[name+"_sha256"] = json.Number(strconv.Itoa(len(b))), hex.EncodeToString(sum[:])
		}
		if !reflect.DeepEqual(o, want[i]) {
			t.Errorf("%s, %s: record %d:\n     %v\nwant %v", c.name, what, i, o, want[i])
			return
		}
	}
}

var isolations = []string{"read_uncommitted", "read_committed"}

// TestConsume_SameAsKafka compares the output with what Kafka's own consumer received, from
// offsets and from times. The directories must not change.
func TestConsume_SameAsKafka(t *testing.T) {
	sample.Slow(t)
	before := fileStates(t, clitest.KafkaDir)
	var whole, fromOffset, fromTime, uncommitted int
	for _, data := range clitest.LogDirectories(t) {
		scenario := filepath.Dir(data)
		if filepath.Base(scenario) == "crashed" {
			continue // another test checks these after recovery
		}
		for i, c := range consumerTruths(t, scenario) {
			for _, isolation := range isolations {
				if whole += c.whole(t, isolation); sample.Skips(i+1, 7) {
					continue
				}
				fromOffset += c.fromOffsets(t, isolation)
				fromTime += c.fromTimes(t, isolation)
			}
			uncommitted += len(c.records) - len(c.only)
		}
	}
	t.Logf("records compared: %d of whole partitions, %d from offsets, %d from times", whole, fromOffset, fromTime)
	if whole == 0 || fromOffset == 0 || fromTime == 0 || uncommitted == 0 {
		t.Error("nothing compared")
	}
	if !maps.Equal(before, fileStates(t, clitest.KafkaDir)) {
		t.Error("the directories have changed")
	}
}

// whole compares all records, and the report of skipped ones.
func (c *consumerTruth) whole(t *testing.T, isolation string) int {
	t.Helper()
	want := c.of(t, isolation, 0)
	got, stderr, code := c.consume(t, c.data, isolation, "earliest")
	if code != ui.ExitOK {
		t.Errorf("%s, %s: exit code %d: %s", c.name, isolation, code, stderr)
	}
	c.same(t, isolation, got, want)
	end, aborted := c.about.High, 0
	if isolation == "read_committed" {
		end = c.about.Committed
		for _, o := range c.records {
			if o.Number(t, "offset") < c.about.LastStable {
				aborted++
			}
		}
		aborted -= len(c.only)
	}
	if n := leftOutOf(t, stderr, `records? of aborted transactions`); n != aborted {
		t.Errorf("%s, %s: reported %d records of aborted transactions, want %d", c.name, isolation, n, aborted)
	}
	if control := end - c.about.LogStart - int64(len(want)+aborted); !c.gaps() && leftOutOf(t, stderr, `control records?`) != int(control) {
		t.Errorf("%s, %s: %q, want %d control records", c.name, isolation, stderr, control)
	}
	c.stop(t, isolation, stderr)
	return len(got)
}

// leftOutOf returns a number from the report of skipped records.
func leftOutOf(t *testing.T, stderr, what string) int {
	t.Helper()
	m := regexp.MustCompile(`(?m)^oncelog: left out: .*?(\d+) ` + what).FindStringSubmatch(stderr)
	if m == nil {
		return 0
	}
	n, err := strconv.Atoi(m[1])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// stop compares the report of the ongoing transactions that stop a consumer.
func (c *consumerTruth) stop(t *testing.T, isolation, stderr string) {
	t.Helper()
	if isolation == "read_uncommitted" || c.about.LastStable >= c.about.High {
		if strings.Contains(stderr, "stopped") || strings.Contains(stderr, "open since") {
			t.Errorf("%s, %s: %s", c.name, isolation, stderr)
		}
		return
	}
	want := []string{fmt.Sprintf("stopped at the last stable offset %d, the log ends at %d\n", max(c.about.LastStable, c.about.LogStart), c.about.High)}
	for _, p := range c.about.Producers {
		if p.TxnStart >= 0 {
			want = append(want, fmt.Sprintf("transaction of producer id %d, epoch %d: open since offset %d\n", p.ID, p.Epoch, p.TxnStart))
		}
	}
	for _, line := range want {
		if !strings.Contains(stderr, line) {
			t.Errorf("%s, %s: %q lacks %q", c.name, isolation, stderr, line)
		}
	}
}

// fromOffsets compares what is delivered from offsets on, and the errors for invalid offsets.
func (c *consumerTruth) fromOffsets(t *testing.T, isolation string) (compared int) {
	t.Helper()
	start, end := c.about.LogStart, c.about.High
	for _, offset := range []int64{start - 1, end + 1} {
		if offset < 0 {
			continue
		}
		got, stderr, code := c.consume(t, c.data, isolation, strconv.FormatInt(offset, 10))
		if len(got) > 0 || code != ui.ExitFailed || !strings.Contains(stderr, fmt.Sprintf("offset %d is out of range: %s holds", offset, c.tp)) ||
			end > start && !strings.Contains(stderr, fmt.Sprintf("offsets %d to %d, and the next is %d", start, end-1, end)) ||
			end > start && strings.Contains(stderr, fmt.Sprintf("--from %d begins", start)) != (offset < start) {
			t.Errorf("%s, %s from %d: exit code %d, %s", c.name, isolation, offset, code, stderr)
		}
	}
	if strings.HasPrefix(c.tp.Topic, "refused-deltas") {
		return 0 // a consumer that begins after the invalid batch is not affected
	}
	for _, offset := range []int64{start, start + 1, (start + end) / 2, start + (end-start)*4/5, c.about.LastStable, end - 1, end} {
		if offset < start || offset > end {
			continue
		}
		got, stderr, code := c.consume(t, c.data, isolation, strconv.FormatInt(offset, 10))
		if code != ui.ExitOK {
			t.Errorf("%s, %s from %d: exit code %d, %s", c.name, isolation, offset, code, stderr)
		}
		c.same(t, fmt.Sprintf("%s from %d", isolation, offset), got, c.of(t, isolation, offset))
		compared += len(got)
	}
	return compared
}

// fromTimes compares what is delivered from the offsets that Kafka finds for times, and from
// "latest" on.
func (c *consumerTruth) fromTimes(t *testing.T, isolation string) (compared int) {
	t.Helper()
	const latest = -1
	for i, list := range c.lists {
		if list.Isolation != isolation || list.Error != 0 || list.Query < latest || strings.HasPrefix(c.tp.Topic, "refused-deltas") {
			continue
		}
		from := fmt.Sprintf("@%d", list.Query)
		if i%2 == 0 {
			from = time.UnixMilli(list.Query).In(time.FixedZone("", 2*3600)).Format(time.RFC3339Nano)
		}
		var want []clitest.Object
		switch {
		case list.Query == latest:
			from = "latest"
		case list.Offset >= 0:
			// Kafka's answer can be a marker or an aborted record, and older records can follow it.
			for want = c.of(t, isolation, list.Offset); len(want) > 0 && want[0].Number(t, "ts") < list.Query; {
				want = want[1:]
			}
		}
		got, stderr, code := c.consume(t, c.data, isolation, from)
		if code != ui.ExitOK {
			t.Errorf("%s, %s from %s: exit code %d, %s", c.name, isolation, from, code, stderr)
		}
		c.same(t, isolation+" from "+from, got, want)
		compared += len(got)
	}
	return compared
}

// TestConsume_AfterCrash checks that a directory after a crash, damaged or not, is read as it
// would be after recovery, and does not change.
func TestConsume_AfterCrash(t *testing.T) {
	crashes := map[string]string{"unclean": clitest.Copied(t, "unclean/crashed/data"), "unclean-prepare": clitest.Copied(t, "unclean-prepare/crashed/data"),
		"unclean/torn": clitest.DamagedCopy(t, "torn"), "unclean/flipped": clitest.DamagedCopy(t, "flipped")}
	compared, tails := 0, 0
	for name, data := range crashes {
		before := fileStates(t, data)
		for _, c := range consumerTruths(t, name+"/recovered") {
			if c.tp.Internal() {
				continue // Kafka's coordinators wrote more after the recovery
			}
			got, stderr, code := c.consume(t, data, "read_uncommitted", "earliest")
			if code != ui.ExitOK {
				t.Errorf("%s: exit code %d: %s", c.name, code, stderr)
			}
			c.same(t, name, got, c.of(t, "read_uncommitted", 0))
			compared += len(got)
			if strings.Contains(stderr, "no whole batches: recovery would cut them") {
				tails++
			}
		}
		if !maps.Equal(before, fileStates(t, data)) {
			t.Errorf("%s has changed", name)
		}
	}
	t.Logf("%d records compared, %d tails reported", compared, tails)
	if compared == 0 || tails == 0 {
		t.Error("nothing compared")
	}
}

// TestTopics_SameAsKafka compares offsets and times with those that Kafka's clients returned.
func TestTopics_SameAsKafka(t *testing.T) {
	compared, timed := 0, 0
	for _, data := range clitest.LogDirectories(t) {
		scenario := filepath.Dir(data)
		if filepath.Base(scenario) == "crashed" {
			continue // Kafka's results are from after the recovery
		}
		kinds, stderr, code := runJSON(t, "topics", "--partitions", filepath.Join(clitest.KafkaDir, data))
		if code != ui.ExitOK {
			t.Errorf("%s: %s", data, stderr)
		}
		found := map[string]clitest.Object{}
		for _, p := range kinds["partition"] {
			found[p.Text("topic")+"-"+p.Text("partition")] = p
		}
		for _, c := range consumerTruths(t, scenario) {
			p := found[c.tp.String()]
			if p == nil {
				t.Errorf("%s is missing", c.name)
				continue
			}
			compared++
			if start, end := p.Number(t, "log_start"), p.Number(t, "log_end"); start != c.about.LogStart || end != c.about.High {
				t.Errorf("%s: offsets %d to %d, want %d to %d", c.name, start, end, c.about.LogStart, c.about.High)
			}
			if len(c.records) > 0 && c.records[0].Number(t, "offset") == 0 && !c.gaps() {
				timed++
				if got, want := p.Text("first_ms"), c.records[0].Text("ts"); got != want {
					t.Errorf("%s: the first record is of %s, want %s", c.name, got, want)
				}
			}
		}
	}
	if compared == 0 || timed == 0 {
		t.Errorf("compared %d partitions, %d times", compared, timed)
	}
}
