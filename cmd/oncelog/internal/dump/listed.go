package dump

import (
	"bytes"
	"cmp"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logscan/verify"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// rowOf returns the row of package layout for a file that is not named after an offset, or the zero value.
func rowOf(name string) layout.Entry {
	return cmp.Or(layout.Root.Find(name), layout.Partition.Find(name))
}

// listedFile prints a file that package layout knows, and that has no method of its own: what it is for, and its
// content if that has a meaning. All but four of these files are text.
func (d *dumper) listedFile(path string) error {
	info, err := d.fs.Stat(path)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	dir, name := filepath.Dir(path), filepath.Base(path)
	row := rowOf(name)
	d.Out.File(path)
	d.Out.Begin("about")
	d.Out.String("purpose", row.Purpose)
	d.Out.Int("bytes", info.Size())
	d.Out.End()
	if row.Holds == layout.Nothing {
		return nil
	}
	content, err := vfs.ReadFile(d.fs, path, snapshotFileMax)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	d.Progress.Add(path, int64(len(content)))
	switch name {
	case layout.Idle:
		err = d.idleTimes(content)
	case layout.Cleaned:
		err = d.cleaningProgress(content)
	case layout.Node, layout.Detaching, layout.Failover:
		err = d.nodeState(path)
	default:
		d.lines(content)
		err = cmp.Or(datadir.CheckFile(d.fs, dir, name), verify.CheckFile(d.fs, dir, name))
	}
	if err != nil {
		d.textDamage(err)
	}
	return nil
}

// lines prints a text.
func (d *dumper) lines(text []byte) {
	for line := range bytes.Lines(text) {
		d.Out.Begin("line")
		d.Out.String("text", strings.TrimRight(string(line), " \n"))
		d.Out.End()
	}
}

func (d *dumper) idleTimes(content []byte) error {
	times, err := producerstate.ReadIdle(content)
	for _, t := range times {
		d.Out.Begin("idle_time")
		d.Out.Int("producer_id", t.ProducerID)
		d.Out.Int("idle_ms", t.Millis)
		d.Out.End()
	}
	return err
}

func (d *dumper) cleaningProgress(content []byte) error {
	dropped, marks, err := cleaner.ReadProgress(content)
	if err != nil {
		return err
	}
	d.Out.Begin("tombstones")
	d.Out.OptionalInt("removed_below", dropped, dropped >= 0)
	d.Out.End()
	for _, m := range marks {
		d.Out.Begin("cleaned")
		d.Out.Int("below", m.Offset)
		d.Out.Int("timestamp", m.UnixMilli)
		d.Out.End()
	}
	return nil
}

func (d *dumper) nodeState(path string) error {
	state, err := nodefile.Read(d.fs, path)
	if err != nil {
		return err
	}
	d.Out.Begin("node")
	d.Out.Object("state", state)
	d.Out.End()
	return nil
}
