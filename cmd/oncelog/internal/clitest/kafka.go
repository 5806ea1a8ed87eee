package clitest

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
)

// KafkaDir has log directories that Kafka 4.1.2 wrote, and the output of its own tools for
// them.
var KafkaDir = func() string {
	up := "../.." // from the folder of the command
	if _, err := os.Stat(filepath.Join(up, "go.mod")); err != nil {
		up = "../../../.." // from one of its packages
	}
	return up + "/testdata/kafka-4.1.2"
}()

// Copied copies directories of Kafka into one. Files of later ones replace those of earlier
// ones.
func Copied(t testing.TB, names ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	for _, name := range names {
		err := filepath.WalkDir(filepath.Join(KafkaDir, name), func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			below, err := filepath.Rel(filepath.Join(KafkaDir, name), path)
			if err != nil {
				return err
			}
			if e.IsDir() {
				return os.MkdirAll(filepath.Join(dir, below), 0o755)
			}
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(dir, below), b, 0o644)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// DamagedCopy copies the crashed directory "unclean" with the damage in one of its
// subdirectories.
func DamagedCopy(t testing.TB, child string) string {
	t.Helper()
	dir := Copied(t, "unclean/crashed/data", "unclean/"+child+"/crashed/data")
	b, err := os.ReadFile(filepath.Join(KafkaDir, "unclean", child, "crashed/damage.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		var d struct{ Damage, File string }
		if err := json.Unmarshal(line, &d); err != nil {
			t.Fatal(err)
		}
		if d.Damage == "delete" {
			if err := os.Remove(filepath.Join(dir, d.File)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

// LogDirectories returns the paths of all complete log directories below kafkaDir.
func LogDirectories(t testing.TB) (names []string) {
	t.Helper()
	err := filepath.WalkDir(KafkaDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() || e.Name() != "data" {
			return err
		}
		if _, err := os.Stat(filepath.Join(path, checkpoint.MetaFile)); err == nil {
			names = append(names, strings.TrimPrefix(path, KafkaDir+"/"))
		}
		return filepath.SkipDir
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("log directories: %v, %v", names, err)
	}
	return names
}
