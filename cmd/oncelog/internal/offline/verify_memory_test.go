package offline

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestVerify_Memory checks that records in the journal and the write buffer are verified.
func TestVerify_Memory(t *testing.T) {
	kinds, stderr, err := verifyOf(t.Context(), t, clitest.KilledStore(t), "data")
	if err != nil {
		t.Fatalf("%v\n%s\n%v", err, stderr, kinds["finding"])
	}
	want := map[string]string{"fsync-0": "20", "os-0": "10"}
	for _, p := range kinds["partition"] {
		name := p["partition"].(string)
		if fmt.Sprint(p["log_end"]) != want[name] || fmt.Sprint(p["batches"]) != want[name] {
			t.Errorf("%s: %v, want %v batches", name, p, want[name])
		}
		delete(want, name)
	}
	if len(want) > 0 {
		t.Errorf("not checked: %v", want)
	}
	reported := map[string]bool{}
	for _, f := range kinds["finding"] {
		if f["severity"] == "damage" {
			t.Errorf("damage: %v", f)
		}
		reported[filepath.Base(f["path"].(string))] = true
	}
	if !reported[wal.JournalFile] || !reported[wal.BufferFile] {
		t.Errorf("reported %v, want journal and tail", reported)
	}
}

func TestVerify_MemoryDamaged(t *testing.T) {
	const blocks = 2 * 4096 // size of the headers of a journal
	for _, c := range []struct {
		name   string
		damage func(t *testing.T, mem *vfs.Mem)
		text   string
	}{
		{"journal gone", func(t *testing.T, mem *vfs.Mem) {
			if err := mem.Remove("data/" + wal.JournalFile); err != nil {
				t.Fatal(err)
			}
		}, "missing"},
		{"tail gone", func(t *testing.T, mem *vfs.Mem) {
			if err := mem.Remove("data/" + wal.BufferFile); err != nil {
				t.Fatal(err)
			}
		}, "missing"},
		{"first run", func(t *testing.T, mem *vfs.Mem) { clitest.Flip(t, mem, "data/"+wal.JournalFile, blocks+100) }, "damaged"},
		{"manifest gone", func(t *testing.T, mem *vfs.Mem) {
			if err := mem.Remove("data/oncelog.manifest"); err != nil {
				t.Fatal(err)
			}
		}, "manifest"},
		{"another program", func(t *testing.T, mem *vfs.Mem) {
			f, err := mem.OpenFile("data/fsync-0/00000000000000000000.log", os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if _, err := f.WriteAt(clitest.Built(t, 0, nil, "other"), 0); err != nil {
				t.Fatal(err)
			}
		}, "another program"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := clitest.KilledStore(t)
			c.damage(t, mem)
			kinds, _, err := verifyOf(t.Context(), t, mem, "data")
			found := false
			for _, f := range kinds["finding"] {
				found = found || f["severity"] == "damage" && strings.Contains(f["text"].(string), c.text)
			}
			if !found || ui.ExitCode(err) != ui.ExitDamaged {
				t.Errorf("status %d (%v), findings %v; want damage that names %q", ui.ExitCode(err), err, kinds["finding"], c.text)
			}
		})
	}
}

// TestVerify_DamagedRescueFile checks that the partition that lost records in the rescue file
// is reported, before and after the store was opened.
func TestVerify_DamagedRescueFile(t *testing.T) {
	mem := clitest.KilledStore(t)
	open := func() {
		t.Helper()
		s, err := oncelog.Open("data", oncelog.Options{FS: mem})
		if err == nil {
			err = s.Close(context.Background())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	rename := func(from, to string) {
		t.Helper()
		if err := mem.Rename("data/"+from, "data/"+to); err != nil {
			t.Fatal(err)
		}
	}
	rename("fsync-0", "away") // so that its records are moved to the rescue file
	open()
	rename("away", "fsync-0")
	clitest.Flip(t, mem, "data/"+wal.RescueFile, 2*4096+20)
	for _, when := range []string{"before", "after"} {
		kinds, _, err := verifyOf(t.Context(), t, mem, "data")
		var named []any
		for _, f := range kinds["finding"] {
			if f["severity"] == "damage" && filepath.Base(f["path"].(string)) == wal.RescueFile {
				named = append(named, f["partition"])
			}
		}
		if len(named) != 1 || named[0] != "fsync-0" || ui.ExitCode(err) != ui.ExitDamaged {
			t.Errorf("%s it was opened: status %d (%v), named %v; want fsync-0", when, ui.ExitCode(err), err, named)
		}
		open()
	}
}
