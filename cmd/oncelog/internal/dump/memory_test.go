package dump

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

func dumpIn(t testing.TB, fsys vfs.FS, paths ...string) (kinds map[string][]clitest.Object, stderr string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	o, err := ui.NewOutput(&out, ui.FormatJSON)
	if err != nil {
		t.Fatal(err)
	}
	d := &dumper{fs: fsys, Out: o, Stderr: &errs, Progress: &ui.Progress{}, auto: true}
	err = d.run(paths)
	return clitest.ObjectsByKind(t, out.Bytes()), errs.String(), err
}

// TestDump_Memory checks that a directory, a partition and a segment file show the batches that
// are only in the journal and the write buffer, and where these are.
func TestDump_Memory(t *testing.T) {
	mem := clitest.KilledStore(t)
	for _, c := range []struct {
		path    string
		batches int
		held    []string
	}{
		{"data", 30, []string{wal.JournalFile, wal.BufferFile}},
		{"data/fsync-0", 20, []string{wal.JournalFile}},
		{"data/os-0/00000000000000000000.log", 10, []string{wal.BufferFile}},
	} {
		t.Run(c.path, func(t *testing.T) {
			kinds, stderr, err := dumpIn(t, mem, c.path)
			if err != nil {
				t.Fatalf("%v\n%s", err, stderr)
			}
			if len(kinds["batch"]) != c.batches {
				t.Errorf("%d batches, want %d", len(kinds["batch"]), c.batches)
			}
			by := map[string]bool{}
			for _, h := range kinds["held"] {
				by[h["held_by"].(string)] = true
			}
			for _, name := range c.held {
				if !by[name] {
					t.Errorf("nothing is held by %s, only by %v", name, by)
				}
			}
			if len(by) != len(c.held) {
				t.Errorf("held by %v, want %v", by, c.held)
			}
		})
	}
}

// TestDump_MemoryFiles checks that every batch is in a frame or slot with the name of its
// partition.
func TestDump_MemoryFiles(t *testing.T) {
	mem := clitest.KilledStore(t)
	kinds, _, err := dumpIn(t, mem, "data/"+wal.JournalFile)
	if err != nil {
		t.Fatal(err)
	}
	next := "0"
	for _, f := range kinds["frame"] {
		if f["partition"] != "fsync-0" || f["frame"] != journal.KindBytes.String() || fmt.Sprint(f["base_offset"]) != next {
			t.Errorf("frame %v, want bytes of fsync-0 from offset %s on", f, next)
		}
		next = fmt.Sprint(f["next_offset"])
	}
	if next != "20" {
		t.Errorf("the frames end at offset %s, want 20", next)
	}
	if kinds, _, err = dumpIn(t, mem, "data/"+wal.BufferFile); err != nil {
		t.Fatal(err)
	}
	if s := kinds["slot"]; len(s) != 1 || s[0]["partition"] != "os-0" || fmt.Sprintf("%v %v %v", s[0]["batches"], s[0]["base_offset"], s[0]["next_offset"]) != "10 0 10" {
		t.Errorf("slots %v, want one with 10 batches of os-0", s)
	}
	if kinds, _, err = dumpIn(t, mem, "data/oncelog.manifest"); err != nil {
		t.Fatal(err)
	}
	levels := map[string]string{}
	for _, topic := range kinds["topic"] {
		levels[topic["topic"].(string)] = topic["durability"].(string)
	}
	if levels["os"] != "os" || levels["fsync"] != "default" || len(kinds["in_use"]) != 1 || kinds["in_use"][0]["journal"] != true {
		t.Errorf("topics %v, in use %v", kinds["topic"], kinds["in_use"])
	}
	clitest.Flip(t, mem, "data/"+wal.JournalFile, 2*4096+100)
	if kinds, _, err = dumpIn(t, mem, "data/"+wal.JournalFile); ui.ExitCode(err) != ui.ExitDamaged || len(kinds["damage"]) != 1 {
		t.Errorf("a damaged journal: status %d, %v", ui.ExitCode(err), kinds)
	}
}
