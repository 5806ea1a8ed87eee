package main

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
)

// runJSON runs a command with -o json, and returns its lines by kind, its standard error, and
// its exit code.
func runJSON(t testing.TB, args ...string) (kinds map[string][]clitest.Object, stderr string, code int) {
	t.Helper()
	return clitest.RunJSON(t, newRootCommand(), args...)
}

// fileStates describes every file and directory below dir: mode, modification time, size, and
// content.
func fileStates(t testing.TB, dir string) map[string]string {
	t.Helper()
	states := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		state := fmt.Sprintf("%s %d %s", info.Mode(), info.Size(), info.ModTime())
		if !e.IsDir() {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			state += fmt.Sprintf(" %x", sha256.Sum256(b))
		}
		states[path] = state
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return states
}

// partitionTruth is what Kafka's tools report for a partition; -1: unknown.
type partitionTruth struct{ batches, records, logStart, logEnd, open int64 }

// truthOf reads the expected results for a partition of a log directory.
func truthOf(t testing.TB, directory, partition string) partitionTruth {
	t.Helper()
	dir := filepath.Join(clitest.KafkaDir, filepath.Dir(directory), "truth", partition)
	p := partitionTruth{logStart: -1, logEnd: -1, open: -1}
	dumps, err := kafkadir.Glob(filepath.Join(dir, "dump", "*.log.txt"))
	if err != nil || len(dumps) == 0 {
		t.Fatalf("%s: dumps %q, %v", dir, dumps, err)
	}
	for _, path := range dumps {
		b, err := kafkadir.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range dumpedLines(string(b)) {
			switch {
			case strings.HasPrefix(line, "baseOffset: "):
				p.batches++
			case !strings.Contains(line, "endTxnMarker: "):
				p.records++
			}
		}
	}
	about := filepath.Join(dir, "partition.json")
	if _, err := kafkadir.Stat(about); os.IsNotExist(err) {
		return p // Kafka was not asked before the crash
	}
	truth := kafkadir.Read[kafkadir.Partition](t, about)
	p.logStart, p.logEnd, p.open = truth.LogStart, truth.High, 0
	for _, producer := range truth.Producers {
		if producer.TxnStart >= 0 {
			p.open++
		}
	}
	return p
}

// TestVerify_KafkaDirectories checks that directories written by Kafka have no damage, closed
// cleanly or killed, that the counts are the same as those of Kafka's tools, and that no file
// changes.
func TestVerify_KafkaDirectories(t *testing.T) {
	var compared partitionTruth
	for _, name := range clitest.LogDirectories(t) {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(clitest.KafkaDir, name)
			before := fileStates(t, dir)
			kinds, stderr, code := runJSON(t, "verify", dir)
			if code != ui.ExitOK || stderr != "" {
				t.Errorf("exit code %d, %s", code, stderr)
			}
			if !maps.Equal(before, fileStates(t, dir)) {
				t.Error("the directory has changed")
			}
			for _, f := range kinds["finding"] {
				// The plain topics deliberately have batches that Kafka stores but should not.
				// Two directories are copies of some partitions.
				partition := f.Text("partition")
				_, err := os.Stat(filepath.Join(dir, partition))
				if left := f.Text("about") == "points" && os.IsNotExist(err); !left && !strings.HasPrefix(partition, "refused") {
					t.Errorf("found %v", f)
				}
			}
			var sum partitionTruth
			for _, p := range kinds["partition"] {
				want := truthOf(t, name, p.Text("partition"))
				sameCounts(t, p, want)
				sum.batches, sum.records = sum.batches+want.batches, sum.records+want.records
				compared.logEnd += max(want.logEnd, 0)
				compared.open += max(want.open, 0)
			}
			s := kinds["summary"][0]
			if s.Text("verdict") != "sound" || s.Number(t, "batches") != sum.batches || s.Number(t, "records") != sum.records || s.Number(t, "damage") != 0 {
				t.Errorf("summary is %v, want %+v", s, sum)
			}
			compared.batches, compared.records = compared.batches+sum.batches, compared.records+sum.records
		})
	}
	t.Logf("compared in all: %+v", compared)
	if compared.batches == 0 || compared.records == 0 || compared.logEnd == 0 || compared.open == 0 {
		t.Error("nothing compared")
	}
}

func sameCounts(t *testing.T, p clitest.Object, want partitionTruth) {
	t.Helper()
	if p.Text("complete") != "true" || p.Number(t, "batches") != want.batches || p.Number(t, "records") != want.records {
		t.Errorf("%v, want %+v", p, want)
	}
	if want.logEnd >= 0 && (p.Number(t, "log_start") != want.logStart || p.Number(t, "log_end") != want.logEnd || p.Number(t, "open") != want.open) {
		t.Errorf("%v, want %+v", p, want)
	}
}

// TestVerify_AfterCrash checks that torn tails, zeros, random bytes, flipped bits and missing
// indexes above the recovery point of a killed broker are reported, but not as damage.
func TestVerify_AfterCrash(t *testing.T) {
	for child, want := range map[string]map[string]string{ // partitions, and the expected finding
		"torn":    {"orders-0": "torn tail of ", "orders-1": "300 zero bytes follow", "plain-0": "torn tail of 40 bytes", "orders-2": "the index is missing"},
		"flipped": {"orders-0": "recovery cuts 439 bytes", "plain-0": "torn tail of 897 bytes", "orders-2": "recovery cuts 420 bytes"},
	} {
		t.Run(child, func(t *testing.T) {
			dir := clitest.DamagedCopy(t, child)
			before := fileStates(t, dir)
			kinds, stderr, code := runJSON(t, "verify", dir)
			if code != ui.ExitOK || stderr != "" || kinds["directory"][0].Text("stopped_cleanly") != "false" {
				t.Errorf("exit code %d, %s", code, stderr)
			}
			if !maps.Equal(before, fileStates(t, dir)) {
				t.Error("the directory has changed")
			}
			said := map[string]string{}
			for _, f := range kinds["finding"] {
				said[f.Text("partition")] += f.Text("severity") + ": " + f.Text("text") + "\n"
			}
			for partition, text := range want {
				if !strings.Contains(said[partition], text) {
					t.Errorf("%s: %q, want %q", partition, said[partition], text)
				}
			}
		})
	}
}

// TestVerify_OldSegments verifies partitions of Kafka 3.1 that have little more than the .log
// files.
func TestVerify_OldSegments(t *testing.T) {
	const dir = "../../testdata/kafka-3.1.0"
	before := fileStates(t, dir)
	kinds, stderr, code := runJSON(t, "verify", dir)
	if code != ui.ExitOK || stderr != "" || len(kinds["partition"]) == 0 {
		t.Errorf("exit code %d, %s", code, stderr)
	}
	if !maps.Equal(before, fileStates(t, dir)) {
		t.Error("the directory has changed")
	}
	compared := int64(0)
	for _, p := range kinds["partition"] {
		var batches, records, end int64
		paths, err := filepath.Glob(filepath.Join(dir, p.Text("partition"), "*.log"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for len(content) > 0 {
				b, err := batch.Parse(content)
				if err != nil {
					t.Fatal(err)
				}
				batches, end = batches+1, b.NextOffset()
				if !b.IsControl() {
					records += int64(b.RecordCount())
				}
				content = content[len(b):]
			}
		}
		if p.Number(t, "batches") != batches || p.Number(t, "records") != records || p.Number(t, "log_end") != end || p.Number(t, "damage") != 0 {
			t.Errorf("%v, want %d batches, %d records, end %d", p, batches, records, end)
		}
		compared += records
	}
	if compared == 0 {
		t.Error("nothing compared")
	}
}
