package consume

import (
	"errors"
	"io"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestConsume_DirectoryInUse checks that the work of a running store causes no error, unless it
// deletes the records that consume was about to read.
func TestConsume_DirectoryInUse(t *testing.T) {
	sample.Slow(t)
	clitest.WhileInUse(t, func(t *testing.T, fsys vfs.FS) (err error) {
		c := &consumer{source: source{fs: fsys, dirs: []string{"data"}, topics: []string{"t"}, index: allPartitions},
			stderr: io.Discard, progress: &ui.Progress{}}
		if c.print.out, err = ui.NewOutput(io.Discard, ui.FormatJSON); err != nil {
			return err
		}
		given := options{from: "earliest", isolation: "read_uncommitted"}
		if err := errors.Join(c.parse(given), c.print.choose(false, "")); err != nil {
			return err
		}
		err = c.run(t.Context())
		if out, ok := errors.AsType[*rangeError](err); ok && out.offset < out.start {
			return nil
		}
		return err
	})
}
