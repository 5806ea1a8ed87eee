package offline

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

// topicsOf runs the command on a file system.
func topicsOf(t testing.TB, fsys vfs.FS, dirs ...string) (partitions []clitest.Object, err error) {
	t.Helper()
	var out bytes.Buffer
	o, err := ui.NewOutput(&out, ui.FormatJSON)
	if err != nil {
		t.Fatal(err)
	}
	l := &topicsListing{fs: fsys, partitions: true, Out: o, Stderr: io.Discard, Progress: &ui.Progress{}}
	err = l.run(dirs)
	return clitest.ObjectsByKind(t, out.Bytes())["partition"], err
}

// TestTopics_AfterKill checks that records are included that are only in the journal and the
// write buffer.
func TestTopics_AfterKill(t *testing.T) {
	partitions, err := topicsOf(t, clitest.KilledStore(t), "data")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range partitions {
		got = append(got, fmt.Sprintf("%s-%s: %s to %s", p.Text("topic"), p.Text("partition"), p.Text("log_start"), p.Text("log_end")))
	}
	if got, want := strings.Join(got, ", "), "fsync-0: 0 to 20, os-0: 0 to 10"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
