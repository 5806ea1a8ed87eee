package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// kafkaDir has directories that real brokers wrote, kafkaNewer has some of a later version.
const (
	kafkaDir   = "../testdata/kafka-4.1.2"
	kafkaNewer = "../testdata/kafka-4.4"
)

// kafkaRoots returns their log directories, including those after a kill -9.
func kafkaRoots(t testing.TB) (roots []string) {
	t.Helper()
	find := func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && e.Name() == "data" {
			if _, err := os.Stat(filepath.Join(path, "meta.properties")); err == nil {
				roots = append(roots, path)
			}
			return filepath.SkipDir
		}
		return err
	}
	err := errors.Join(filepath.WalkDir(kafkaDir, find), filepath.WalkDir(kafkaNewer, find))
	if err != nil || len(roots) == 0 {
		t.Fatalf("log directories under %s: %v, %v", kafkaDir, roots, err)
	}
	return roots
}

// kafkaPartition returns the options to verify a partition of a log directory, from the files
// at its root.
func kafkaPartition(t testing.TB, root, name string) (Options, VerifyOptions) {
	t.Helper()
	tp, err := topic.ParseDir(name)
	if err != nil {
		t.Fatal(err)
	}
	o := Options{FS: vfs.Machine(), Dir: filepath.Join(root, name), Partition: tp, ReadOnly: true}
	_, err = os.Stat(filepath.Join(root, checkpoint.CleanShutdownFile))
	o.host.Clean = err == nil
	offsetIn := func(file string) (int64, bool) {
		b, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) {
			return 0, false
		}
		if err != nil {
			t.Fatal(err)
		}
		entries, err := checkpoint.ReadOffsets(b)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(entries, func(e checkpoint.OffsetEntry) bool { return e.Partition == tp })
		if i < 0 {
			return 0, false
		}
		return entries[i].Offset, true
	}
	o.host.Points.RecoveryPoint, _ = offsetIn(checkpoint.RecoveryPointFile)
	o.host.Points.LogStart, o.host.Points.Listed = offsetIn(checkpoint.LogStartFile)
	o.host.Points.HighWatermark, _ = offsetIn(checkpoint.HighWatermarkFile)
	_, cleaned := offsetIn(checkpoint.CleanerFile)
	return o, VerifyOptions{Compacted: cleaned}
}

// partitionsIn returns the names of the partition directories of a log directory.
func partitionsIn(t testing.TB, root string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if _, err := topic.ParseDir(e.Name()); err == nil && e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// findingsText returns the findings of a report, one on a line.
func findingsText(r VerifyReport) string {
	var s strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintf(&s, "\n\t%s: %s: %s byte %d offset %d: %s", f.Severity, f.Kind, f.File, f.Pos, f.Offset, f.Text)
	}
	return s.String()
}

// Verify must find no damage in what a broker left, whether it was stopped, killed or
// recovered. The reasons for notes and warnings are known.
func TestVerify_KafkaDirectories(t *testing.T) {
	partitions, batches := 0, int64(0)
	for _, root := range kafkaRoots(t) {
		for _, name := range partitionsIn(t, root) {
			t.Run(strings.TrimPrefix(root, kafkaDir+"/")+"/"+name, func(t *testing.T) {
				o, vo := kafkaPartition(t, root, name)
				r, err := Verify(t.Context(), o, vo)
				if err != nil {
					t.Fatal(err)
				}
				if r.Damage > 0 {
					t.Errorf("%d findings of damage:%s", r.Damage, findingsText(r))
				} else if len(r.Findings) > 0 {
					t.Logf("%s", findingsText(r))
				}
				partitions, batches = partitions+1, batches+r.Batches
			})
		}
	}
	t.Logf("%d partitions, %d batches", partitions, batches)
	if partitions == 0 || batches == 0 {
		t.Error("nothing verified")
	}
}
