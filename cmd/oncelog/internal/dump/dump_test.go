package dump

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

// memFiles creates files in memory. The names are paths.
func memFiles(t testing.TB, files map[string][]byte) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	for name, content := range files {
		dir := filepath.Dir(name)
		if err := m.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			t.Fatal(err)
		}
		if err := vfs.WriteTemp(m, name, content); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// dumpOf runs a dump on a file system, and returns both outputs and the exit code.
func dumpOf(t testing.TB, fsys vfs.FS, format string, paths ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	o, err := ui.NewOutput(&out, format)
	if err != nil {
		t.Fatal(err)
	}
	d := &dumper{fs: fsys, Out: o, Stderr: &errs, Progress: &ui.Progress{}, records: true, auto: true}
	if err := d.run(paths); err != nil {
		code = ui.ExitCode(err)
	}
	return out.String(), errs.String(), code
}

// TestDump_ContinuesAfterError checks that an unreadable file is reported, and the others are
// printed.
func TestDump_ContinuesAfterError(t *testing.T) {
	files := map[string][]byte{
		"data/meta.properties":                       []byte("version=1\n"),
		"data/t-0/00000000000000000000.log":          batch.AppendMarker(nil, batch.Marker{Commit: true}),
		"data/t-0/00000000000000000001.log":          batch.AppendMarker(nil, batch.Marker{Commit: true}),
		"data/t-0/leader-epoch-checkpoint":           []byte("0\n0\n"),
		"data/t-1/00000000000000000000.log":          nil,
		"data/t-2/00000000000000000000.log":          nil,
		"data/no-partition/readme":                   nil,
		"data/t-0/00000000000000000000.log.4711.cut": nil,
		"data/t-0/notes":                             nil,
	}
	mem := vfs.NewMem()
	for _, dir := range []string{"data", "data/t-0", "data/t-1", "data/t-2", "data/no-partition"} {
		if err := mem.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, content := range files {
		if err := vfs.WriteTemp(mem, name, content); err != nil {
			t.Fatal(err)
		}
	}
	fsys := clitest.Refusing{
		FS: mem,
		Files: map[string]error{
			"data/t-0/00000000000000000000.log": fs.ErrPermission,
			"data/t-0/00000000000000000001.log": fs.ErrNotExist, // removed during the dump
			"data/t-1/00000000000000000000.log": errors.New("input/output error"),
		},
		List: map[string]error{"data/t-2": fs.ErrPermission},
	}
	stdout, stderr, code := dumpOf(t, fsys, ui.FormatText, "data")
	if code != ui.ExitFailed {
		t.Errorf("exit code %d", code)
	}
	for _, want := range []string{
		"data/meta.properties\n", "data/t-0/leader-epoch-checkpoint\n",
		"data/t-0/00000000000000000001.log\nSKIPPED\nit is gone: the directory is in use\n",
		"data/t-0/00000000000000000000.log.4711.cut\nPURPOSE",
		"data/t-0/notes\nSKIPPED\nnone of the files",
	} {
		if !strings.Contains(stdout, want) {
			t.Errorf("output lacks %q:\n%s", want, stdout)
		}
	}
	want := `oncelog: data/t-0/00000000000000000000.log: no permission; run as the user that owns the store, or on a copy
oncelog: data/t-1/00000000000000000000.log: input/output error
oncelog: data/t-2: no permission; run as the user that owns the store, or on a copy
`
	if stderr != want {
		t.Errorf("got %s\nwant %s", stderr, want)
	}
}

// TestDump_TornAtEveryByte checks that a torn tail is reported after the valid batches,
// wherever the file is cut.
func TestDump_TornAtEveryByte(t *testing.T) {
	whole := batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 9000, Epoch: 7}, Commit: true, Timestamp: 1700000000000})
	two := append(bytes.Clone(whole), whole...)
	for size := range len(two) + 1 {
		mem := memFiles(t, map[string][]byte{"t-0/00000000000000000000.log": two[:size]})
		stdout, _, code := dumpOf(t, mem, ui.FormatJSON, "t-0")
		kinds := strings.Count(stdout, `"kind":"tail"`)
		want := 1
		if size%len(whole) == 0 {
			want = 0
		}
		if code != ui.ExitOK || kinds != want || strings.Count(stdout, `"kind":"batch"`) != size/len(whole) {
			t.Errorf("cut at %d: exit code %d, output %s", size, code, stdout)
		}
	}
}

// TestDump_FlippedBits checks that every flipped bit is reported if the checksum or the framing
// covers it.
func TestDump_FlippedBits(t *testing.T) {
	sound := batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 9000, Epoch: 7}, Commit: true, Timestamp: 1700000000000})
	for bit := range 8 * len(sound) {
		pos := bit / 8
		if pos < 16 && (pos < 8 || pos >= 12) {
			continue // base offset and leader epoch: only other files show it
		}
		b := bytes.Clone(sound)
		b[pos] ^= 1 << (bit % 8)
		mem := memFiles(t, map[string][]byte{"t-0/00000000000000000000.log": b})
		stdout, _, code := dumpOf(t, mem, ui.FormatJSON, "t-0")
		if code == ui.ExitOK && !strings.Contains(stdout, `"kind":"tail"`) {
			t.Errorf("bit %d of byte %d flipped: not seen\n%s", bit%8, pos, stdout)
		}
	}
}

// fixture reads a file that Kafka wrote.
func fixture(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(clitest.KafkaDir, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FuzzDump prints arbitrary bytes under every file name that dump knows.
func FuzzDump(f *testing.F) {
	names := []string{
		"00000000000000000150.log", "00000000000000000150.index", "00000000000000000150.timeindex",
		"00000000000000000150.txnindex", "00000000000000000150.snapshot", "leader-epoch-checkpoint",
		"partition.metadata", "meta.properties", ".kafka_cleanshutdown", "recovery-point-offset-checkpoint",
	}
	for i, name := range names[:7] {
		f.Add(uint8(i), fixture(f, "txn/data/orders-0/"+name))
	}
	f.Fuzz(func(t *testing.T, which uint8, content []byte) {
		mem := memFiles(t, map[string][]byte{"__consumer_offsets-0/" + names[int(which)%len(names)]: content})
		text, _, textCode := dumpOf(t, mem, ui.FormatText, "__consumer_offsets-0")
		stdout, _, code := dumpOf(t, mem, ui.FormatJSON, "__consumer_offsets-0")
		if text == "" || code != textCode {
			t.Fatalf("exit codes %d and %d, text %q", textCode, code, text)
		}
		for line := range strings.Lines(stdout) {
			if !json.Valid([]byte(line)) {
				t.Fatalf("not JSON: %s", line)
			}
		}
	})
}

// TestDump_OutputFails checks that a dump stops when its output fails, and returns that error.
func TestDump_OutputFails(t *testing.T) {
	for _, format := range []string{ui.FormatText, ui.FormatJSON} {
		var log []byte
		for range 2000 {
			log = batch.AppendMarker(log, batch.Marker{Commit: true})
		}
		mem := memFiles(t, map[string][]byte{"t-0/00000000000000000000.log": log})
		o, err := ui.NewOutput(&clitest.Full{N: 1000}, format)
		if err != nil {
			t.Fatal(err)
		}
		d := &dumper{fs: mem, Out: o, Stderr: io.Discard, Progress: &ui.Progress{}, records: true}
		err = d.run([]string{"t-0"})
		if ui.ExitCode(err) != ui.ExitFailed || !strings.Contains(err.Error(), "write the output: no space left") {
			t.Errorf("%s: got %v", format, err)
		}
	}
}

func BenchmarkDump(b *testing.B) {
	var log []byte
	for range 1000 {
		var w batch.Builder
		w.Reset(log, batch.Plain)
		for range 10 {
			w.Add(1700000000000, []byte("key"), make([]byte, 100))
		}
		var err error
		if log, err = w.Finish(); err != nil {
			b.Fatal(err)
		}
	}
	mem := vfs.NewMem()
	if err := vfs.WriteTemp(mem, "00000000000000000000.log", log); err != nil {
		b.Fatal(err)
	}
	for _, format := range []string{ui.FormatText, ui.FormatJSON} {
		b.Run("format="+format, func(b *testing.B) {
			b.SetBytes(int64(len(log)))
			b.ReportAllocs()
			for b.Loop() {
				o, err := ui.NewOutput(io.Discard, format)
				if err != nil {
					b.Fatal(err)
				}
				d := &dumper{fs: mem, Out: o, Stderr: io.Discard, Progress: &ui.Progress{}, records: true}
				if err := d.run([]string{"00000000000000000000.log"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
