package kafkadir

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestArchives_HoldWhatKafkaWrote notices an editor that changes line ends, and a file that is no
// longer found, which many tests would skip. The expected sum is that of the sorted output of
// sha256sum for the captured files.
func TestArchives_HoldWhatKafkaWrote(t *testing.T) {
	const root = "../../../testdata/kafka-4.1.2"
	const want = "b64202ded8f7f68bcf546e6c1cdc56b7543ea31edbdc8847a2c09864564959b2"
	var lines []string
	err := WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.Contains(name, "/truth/") {
			return err
		}
		content, err := ReadFile(name)
		lines = append(lines, fmt.Sprintf("%x  %s\n", sha256.Sum256(content), strings.TrimPrefix(name, root+"/")))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(lines)
	if got := fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "")))); got != want {
		t.Errorf("the %d files have the sum %s, want %s", len(lines), got, want)
	}
}

func TestFiles_PackedAndUnpackedAreAlike(t *testing.T) {
	root := filepath.Join(t.TempDir(), "truth") // A folder of that name must not hide the archives below it.
	err := os.CopyFS(root, fstest.MapFS{
		"packed/truth.txtar":                {Data: []byte("-- t-0/partition.json --\n{\"hw\":7}\n")},
		"unpacked/truth/t-0/partition.json": {Data: []byte("{\"hw\":7}\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	found, err := Glob(filepath.Join(root, "*", "truth", "*", "partition.json"))
	if err != nil || len(found) != 2 {
		t.Fatalf("found %q, want two files: %v", found, err)
	}
	for _, name := range found {
		if got := Read[Partition](t, name).High; got != 7 {
			t.Errorf("%s has the high watermark %d, want 7", name, got)
		}
		if _, err := Stat(name + ".missing"); !os.IsNotExist(err) {
			t.Errorf("a missing file beside %s: %v", name, err)
		}
	}
}
