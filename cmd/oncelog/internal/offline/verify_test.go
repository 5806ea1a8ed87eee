package offline

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// verifyOf verifies directories of a file system.
func verifyOf(ctx context.Context, t testing.TB, fsys vfs.FS, dirs ...string) (kinds map[string][]clitest.Object, stderr string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	o, err := ui.NewOutput(&out, ui.FormatJSON)
	if err != nil {
		t.Fatal(err)
	}
	v := &verification{fs: fsys, Out: o, Stderr: &errs, Progress: &ui.Progress{}}
	err = v.run(ctx, dirs)
	return clitest.ObjectsByKind(t, out.Bytes()), errs.String(), err
}

// onOpen calls do once, before the file with that name is opened.
func onOpen(t testing.TB, name string, do func()) vfs.FS {
	t.Helper()
	done := false
	t.Cleanup(func() {
		if !done {
			t.Errorf("%s was never opened", name)
		}
	})
	return faultfs.New(vfs.Machine(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Open && op.Name == name && !done {
			done = true
			do()
		}
		return nil
	}})
}

// TestVerify_LogDirectoryNamedLikePartition: a log directory can have the name of a partition.
func TestVerify_LogDirectoryNamedLikePartition(t *testing.T) {
	dir := filepath.Join(filepath.Dir(clitest.Copied(t, "txn/data")), "data-0")
	if err := os.Rename(filepath.Join(filepath.Dir(dir), "data"), dir); err != nil {
		t.Fatal(err)
	}
	kinds, _, code := clitest.RunJSON(t, NewVerifyCommand(), dir)
	if n := kinds["summary"][0].Number(t, "partitions"); code != ui.ExitOK || n != 10 || len(kinds["finding"]) != 0 {
		t.Errorf("exit code %d, %d partitions, %v", code, n, kinds["finding"])
	}
}

// TestVerify_ContinuesAfterError checks that what cannot be read is reported, and everything
// else is verified.
func TestVerify_ContinuesAfterError(t *testing.T) {
	dir := clitest.Copied(t, "txn/data")
	damaged := filepath.Join(dir, "orders-2/00000000000000000000.log")
	for _, damage := range []bool{false, true} {
		if damage {
			b, err := os.ReadFile(damaged)
			if err != nil {
				t.Fatal(err)
			}
			b[100] ^= 1
			if err := os.WriteFile(damaged, b, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		fsys := clitest.Refusing{FS: vfs.Machine(),
			Files: map[string]error{
				dir + "/orders-0/00000000000000000073.log": fs.ErrPermission,
				dir + "/hang-0/00000000000000000000.index": syscall.EIO,
				dir + "/log-start-offset-checkpoint":       fs.ErrPermission,
			},
			List: map[string]error{dir + "/orders-1": fs.ErrPermission}}
		kinds, stderr, err := verifyOf(t.Context(), t, fsys, dir)
		want := ui.ExitFailed
		if damage {
			want = ui.ExitDamaged
		}
		if ui.ExitCode(err) != want {
			t.Errorf("exit code %d, want %d", ui.ExitCode(err), want)
		}
		const permission = ": no permission; run as the user that owns the store, or on a copy\n"
		wantErrors := "oncelog: " + dir + "/log-start-offset-checkpoint" + permission +
			"oncelog: " + dir + "/hang-0/00000000000000000000.index: input/output error\n" +
			"oncelog: " + dir + "/orders-0/00000000000000000073.log" + permission +
			"oncelog: " + dir + "/orders-1" + permission
		if stderr != wantErrors {
			t.Errorf("got %s\nwant %s", stderr, wantErrors)
		}
		s := kinds["summary"][0]
		if len(kinds["partition"]) != 10 || s.Number(t, "unfinished") != 3 || s.Text("verdict") != map[bool]string{false: "incomplete", true: "damaged"}[damage] {
			t.Errorf("%d partitions, %v", len(kinds["partition"]), s)
		}
	}
}

// TestVerify_Stopped checks that a stopped run prints its results so far, and returns exit code
// 2, with or without damage.
func TestVerify_Stopped(t *testing.T) {
	dir := clitest.Copied(t, "txn/data")
	path := filepath.Join(dir, "hang-0/00000000000000000000.log")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[100] ^= 1
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	kinds, stderr, err := verifyOf(ctx, t, onOpen(t, filepath.Join(dir, "orders-1/00000000000000000000.log"), cancel), dir)
	if ui.ExitCode(err) != ui.ExitFailed || !errors.Is(err, errStopped) || stderr != "" {
		t.Errorf("got %v, %s", err, stderr)
	}
	last := kinds["partition"][len(kinds["partition"])-1]
	if last.Text("partition") != "orders-1" || last.Text("complete") != "false" || len(kinds["partition"]) != 9 {
		t.Errorf("%d partitions, the last is %v", len(kinds["partition"]), last)
	}
	if s := kinds["summary"][0]; s.Text("verdict") != "damaged" || s.Number(t, "unfinished") != 1 || len(kinds["finding"]) == 0 {
		t.Errorf("summary %v, findings %v", s, kinds["finding"])
	}
	// Stopped before it began, it prints nothing.
	kinds, _, err = verifyOf(ctx, t, vfs.Machine(), dir)
	if ui.ExitCode(err) != ui.ExitFailed || kinds["summary"][0].Text("verdict") != "incomplete" {
		t.Errorf("got %v, %v", err, kinds["summary"])
	}
}

// TestInterruptible checks that Ctrl-C and SIGTERM end the context.
func TestInterruptible(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		ctx, stop := ui.Interruptible(t.Context())
		if err := syscall.Kill(os.Getpid(), signal); err != nil {
			t.Fatal(err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Errorf("%v: not stopped", signal)
		}
		stop()
	}
}

// TestVerify_OpenedMeanwhile: if another program opens a directory while it is verified, it is
// treated as in use.
func TestVerify_OpenedMeanwhile(t *testing.T) {
	dir := clitest.Copied(t, "txn/data")
	logs, err := filepath.Glob(filepath.Join(dir, "orders-1/*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("%q, %v", logs, err)
	}
	torn := logs[len(logs)-1]
	fsys := onOpen(t, filepath.Join(dir, "orders-1/00000000000000000000.log"), func() {
		if err := os.Remove(filepath.Join(dir, ".kafka_cleanshutdown")); err != nil {
			t.Error(err)
		}
		f, err := os.OpenFile(torn, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.Write(make([]byte, 100)); err != nil {
			t.Error(err)
		}
	})
	kinds, stderr, err := verifyOf(t.Context(), t, fsys, dir)
	if err != nil || stderr != "" {
		t.Errorf("%v, %s", err, stderr)
	}
	if len(kinds["finding"]) != 1 || kinds["finding"][0].Text("about") != "tail" || len(kinds["partition"]) != 10 {
		t.Errorf("found %v", kinds["finding"])
	}
}

// TestVerify_TopicDeletedMeanwhile checks that deleting a topic while a directory in use is
// verified is neither damage nor an error.
func TestVerify_TopicDeletedMeanwhile(t *testing.T) {
	dir := clitest.Copied(t, "unclean/crashed/data")
	fsys := onOpen(t, filepath.Join(dir, "orders-1/00000000000000000000.log"), func() {
		for _, name := range []string{"orders-1", "orders-2"} {
			if err := os.Rename(filepath.Join(dir, name), filepath.Join(dir, name+".0123456789abcdef0123456789abcdef-delete")); err != nil {
				t.Error(err)
			}
		}
	})
	kinds, stderr, err := verifyOf(t.Context(), t, fsys, dir)
	if err != nil || stderr != "" || len(kinds["partition"])+len(kinds["finding"]) < 8 {
		t.Errorf("%v, %s, %v", err, stderr, kinds["finding"])
	}
	for _, f := range kinds["finding"] {
		if f.Text("severity") == "damage" {
			t.Errorf("found %v", f)
		}
	}
}

// TestVerify_OwnDirectory checks that a missing partition and a damaged manifest of oncelog are
// found.
func TestVerify_OwnDirectory(t *testing.T) {
	dir := t.TempDir()
	s, err := oncelog.Open(dir, oncelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CreateTopic(t.Context(), "ours", oncelog.TopicConfig{Partitions: 3}); err != nil {
		t.Fatal(err)
	}
	if kinds, stderr, code := clitest.RunJSON(t, NewVerifyCommand(), dir); code != ui.ExitOK || stderr != "" || len(kinds["partition"]) != 3 {
		t.Errorf("in use: exit code %d, %s, %v", code, stderr, kinds)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if kinds, stderr, code := clitest.RunJSON(t, NewVerifyCommand(), dir); code != ui.ExitOK || stderr != "" || len(kinds["finding"]) != 0 {
		t.Errorf("closed: exit code %d, %s, %v", code, stderr, kinds)
	}
	if err := os.RemoveAll(filepath.Join(dir, "ours-1")); err != nil {
		t.Fatal(err)
	}
	kinds, _, code := clitest.RunJSON(t, NewVerifyCommand(), dir)
	if code != ui.ExitDamaged || kinds["finding"][0].Text("path") != filepath.Join(dir, "ours-1") || !strings.Contains(kinds["finding"][0].Text("text"), "the directory is missing") {
		t.Errorf("partition removed: exit code %d, %v", code, kinds["finding"])
	}
	manifest := filepath.Join(dir, "oncelog.manifest")
	b, err := os.ReadFile(manifest)
	if err != nil {
		t.Fatal(err)
	}
	b[10] ^= 1
	if err := os.WriteFile(manifest, b, 0o644); err != nil {
		t.Fatal(err)
	}
	kinds, _, code = clitest.RunJSON(t, NewVerifyCommand(), dir)
	if code != ui.ExitDamaged || kinds["finding"][0].Text("path") != manifest {
		t.Errorf("manifest flipped: exit code %d, %v", code, kinds["finding"])
	}
}

// TestVerify_OutputFails checks that verify stops when its output fails, and returns that
// error.
func TestVerify_OutputFails(t *testing.T) {
	for _, format := range []string{ui.FormatText, ui.FormatJSON} {
		o, err := ui.NewOutput(&clitest.Full{N: 100}, format)
		if err != nil {
			t.Fatal(err)
		}
		v := &verification{fs: vfs.Machine(), Out: o, Stderr: io.Discard, Progress: &ui.Progress{}}
		err = v.run(t.Context(), []string{filepath.Join(clitest.KafkaDir, "txn/data")})
		if ui.ExitCode(err) != ui.ExitFailed || !strings.Contains(err.Error(), "write the output: no space left") {
			t.Errorf("%s: got %v", format, err)
		}
	}
}

func TestAdvice_QuotesPaths(t *testing.T) {
	r := restore{location: bucketurl.Location{URL: "file:///My Disk", Endpoint: "http://[::1]:9000"}}
	if got := r.address(); got != "'file:///My Disk' --tier-endpoint 'http://[::1]:9000'" {
		t.Errorf("the arguments of a restore are %s", got)
	}
	dir := filepath.Join(t.TempDir(), "my data")
	if err := damageError(vfs.Machine(), dir); !strings.Contains(err.Error(), "oncelog repair '"+dir+"'") {
		t.Error(err)
	}
}
