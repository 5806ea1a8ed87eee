package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// crashes are directories as a crash left them, with the results of Kafka's own recovery of the
// same.
var crashes = []struct {
	name, recovered string
	copied          func(t testing.TB) string
	cuts            map[string]int64 // bytes, by partition
}{
	{"killed", "unclean/recovered", func(t testing.TB) string { return clitest.Copied(t, "unclean/crashed/data") }, nil},
	{"prepared", "unclean-prepare/recovered", func(t testing.TB) string { return clitest.Copied(t, "unclean-prepare/crashed/data") }, nil},
	// damage.jsonl: orders-0 has 422 bytes left of 439, in the middle of a batch of 160 bytes.
	// plain-0 got 40 random bytes, orders-1 300 zeros, of which recovery keeps no copy.
	{"torn", "unclean/torn/recovered", func(t testing.TB) string { return clitest.DamagedCopy(t, "torn") }, map[string]int64{"orders-0": 160 - (439 - 422), "plain-0": 40}},
	// From the damaged batch to the end of the log; in orders-2 including the next segment of
	// 1864 bytes.
	{"flipped", "unclean/flipped/recovered", func(t testing.TB) string { return clitest.DamagedCopy(t, "flipped") }, map[string]int64{"orders-0": 439, "plain-0": 897, "orders-2": 1931 - 1511 + 1864}},
}

// TestRecover_SameAsKafka checks that a directory has the same records after recover as after
// Kafka's recovery, is undamaged, and does not change if it is recovered again.
func TestRecover_SameAsKafka(t *testing.T) {
	sample.Slow(t)
	compared := 0
	for _, crash := range crashes {
		t.Run(crash.name, func(t *testing.T) {
			dir := crash.copied(t)
			kinds, stderr, code := runJSON(t, "recover", dir)
			s := kinds["summary"][0]
			if code != ui.ExitOK || stderr != "" || s.Text("verdict") != "recovered" || s.Text("was_clean") != "false" || s.Text("closed_cleanly") != "true" {
				t.Fatalf("exit code %d, %s, %v", code, stderr, s)
			}
			cuts := map[string]int64{}
			for _, p := range kinds["partition"] {
				name := p.Text("partition")
				compared += sameRecovered(t, dir, crash.recovered, p)
				if n := p.Number(t, "cut_bytes"); n > 0 {
					cuts[name] = n
				}
				if p.Text("state") != "recovered" {
					t.Errorf("%s is %s", name, p.Text("state"))
				}
			}
			if !maps.Equal(cuts, crash.cuts) {
				t.Errorf("cut %v, want %v", cuts, crash.cuts)
			}
			sameCutFiles(t, kinds, crash.cuts)
			if kinds, stderr, code := runJSON(t, "verify", dir); code != ui.ExitOK || stderr != "" || kinds["summary"][0].Text("verdict") != "sound" {
				t.Errorf("verify afterwards: exit code %d, %s, %v", code, stderr, kinds["finding"])
			}
			recoverAgain(t, dir)
		})
	}
	t.Logf("%d records compared", compared)
	if compared == 0 {
		t.Error("nothing compared")
	}
}

// sameRecovered compares the records of a partition with those that Kafka's consumer received
// after Kafka's recovery. What Kafka's coordinators appended afterwards are markers, or in
// other partitions.
func sameRecovered(t *testing.T, dir, recovered string, p clitest.Object) (compared int) {
	t.Helper()
	name := p.Text("partition")
	tp, err := topic.ParseDir(name)
	if err != nil {
		t.Fatal(err)
	}
	truth := filepath.Join(clitest.KafkaDir, recovered, "truth", name)
	records, err := kafkadir.ReadFile(filepath.Join(truth, "records.jsonl"))
	if tp.Internal() || os.IsNotExist(err) {
		return 0
	}
	if err != nil {
		t.Fatal(err)
	}
	var got []clitest.Object
	for _, r := range dumpJSON(t, "--records", filepath.Join(dir, name))["record"] {
		if r.Text("control") == "null" {
			got = append(got, r)
		}
	}
	end := int64(0)
	for line := range bytes.Lines(records) {
		d := json.NewDecoder(bytes.NewReader(line))
		d.UseNumber()
		var want clitest.Object
		if err := d.Decode(&want); err != nil {
			t.Fatal(err)
		}
		delete(want, "committed") // some were decided only after the crash
		end = want.Number(t, "offset") + 1
		if compared == len(got) {
			t.Fatalf("%s: %d records, want more", name, compared)
		}
		sameDelivery(t, truth, want, got[compared])
		compared++
	}
	if compared != len(got) {
		t.Errorf("%s: %d records, want %d", name, len(got), compared)
	}
	high := truthOf(t, recovered+"/data", name).logEnd
	if n := p.Number(t, "log_end"); n < end || n > high || strings.HasPrefix(name, "plain") && n != high {
		t.Errorf("%s: log end %d, want from %d to %d", name, n, end, high)
	}
	return compared
}

// sameCutFiles checks the copies of removed tails: the events have their names.
func sameCutFiles(t *testing.T, kinds map[string][]clitest.Object, cuts map[string]int64) {
	t.Helper()
	kept := map[string]int64{}
	for _, e := range kinds["event"] {
		path := e.Text("path")
		if e.Text("event") != "tail cut" || path == "null" {
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Error(err)
			continue
		}
		if info.Size() != e.Number(t, "bytes") {
			t.Errorf("%s has %d bytes, the event says %s", path, info.Size(), e.Text("bytes"))
		}
		kept[e.Text("partition")] += info.Size()
	}
	if len(kept)+len(cuts) > 0 && !maps.Equal(kept, cuts) {
		t.Errorf("kept %v, want %v", kept, cuts)
	}
}

// recoverAgain recovers a directory that was recovered before.
func recoverAgain(t *testing.T, dir string) {
	t.Helper()
	before := contentsOf(t, dir)
	kinds, stderr, code := runJSON(t, "recover", dir)
	delete(before, filepath.Join(dir, catalog.ClockFile)) // has the time of the last use
	s := kinds["summary"][0]
	if code != ui.ExitOK || stderr != "" || s.Text("verdict") != "clean" || s.Text("was_clean") != "true" || s.Text("closed_cleanly") != "true" {
		t.Errorf("again: exit code %d, %s, %v", code, stderr, s)
	}
	for _, p := range kinds["partition"] {
		if p.Text("state") != "clean" {
			t.Errorf("again: %v", p)
		}
	}
	if events := len(kinds["event"]) + len(kinds["directory_event"]); events > 0 || len(kinds["partition"]) == 0 {
		t.Errorf("again: %d events, %v", events, kinds)
	}
	after := contentsOf(t, dir)
	delete(after, filepath.Join(dir, catalog.ClockFile))
	if !maps.Equal(before, after) {
		for path := range after {
			if before[path] != after[path] {
				t.Errorf("again: %s has changed", path)
			}
		}
	}
}

// contentsOf returns all files below dir.
func contentsOf(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for path := range fileStates(t, dir) {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			continue
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[path] = string(b)
	}
	return files
}

// TestRecover_CleanDirectory checks that a directory that Kafka closed cleanly is reported as
// clean, and its logs do not change.
func TestRecover_CleanDirectory(t *testing.T) {
	for _, name := range []string{"txn/data", "compact/data", "logstart/data"} {
		t.Run(name, func(t *testing.T) {
			dir := clitest.Copied(t, name)
			before := contentsOf(t, dir)
			kinds, stderr, code := runJSON(t, "recover", dir)
			if s := kinds["summary"][0]; code != ui.ExitOK || stderr != "" || s.Text("verdict") != "clean" || s.Text("closed_cleanly") != "true" {
				t.Errorf("exit code %d, %s, %v", code, stderr, s)
			}
			compared := 0
			for _, p := range kinds["partition"] {
				if want := truthOf(t, name, p.Text("partition")); p.Number(t, "log_end") != want.logEnd || p.Number(t, "log_start") != want.logStart {
					t.Errorf("%v, want %+v", p, want)
				}
				compared++
			}
			after := contentsOf(t, dir)
			for path, b := range before {
				if strings.HasSuffix(path, ".log") && after[path] != b {
					t.Errorf("%s has changed", path)
				}
			}
			if compared == 0 {
				t.Error("nothing compared")
			}
			recoverAgain(t, dir)
		})
	}
}
