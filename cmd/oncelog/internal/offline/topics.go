package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// NewTopicsCommand returns the command topics.
func NewTopicsCommand() *cobra.Command {
	t := &topicsListing{fs: vfs.Machine()}
	cmd := &cobra.Command{
		Use:     "topics DIR...",
		Short:   "List topics with their partitions, sizes, offsets and times",
		Long:    topicsHelp,
		Example: topicsExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(1)),
	}
	t.Bind(cmd, func(_ context.Context, args []string) error { return t.run(args) })
	cmd.Flags().StringVar(&t.topic, "topic", "", "only this topic")
	cmd.Flags().BoolVarP(&t.partitions, "partitions", "p", false, "print a line for each partition")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if strings.HasSuffix(err.Error(), "--server") || strings.HasSuffix(err.Error(), "--bootstrap-server") {
			err = fmt.Errorf("%w: this command reads directories; for a broker, use 'oncelog topic list --server HOST:PORT'", err)
		}
		return ui.UsageError(cmd, err)
	})
	return cmd
}

// topicsListing is one run of the command.
type topicsListing struct {
	ui.Session
	fs         vfs.FS
	topic      string // "": all
	partitions bool

	found []placedExtent
	code  int
}

// placedExtent is the extent of a partition and its log directory.
type placedExtent struct {
	topic.Partition
	extent
	dir string
}

func (t *topicsListing) run(dirs []string) error {
	if _, err := CheckOneCluster(t.fs, dirs); err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := t.read(dir); err != nil {
			t.report(ui.ExitFailed, err)
		}
	}
	t.Progress.Done()
	slices.SortStableFunc(t.found, func(a, b placedExtent) int { return a.Compare(b.Partition) })
	if len(t.found) == 0 && t.code == ui.ExitOK {
		t.code = t.nothing(dirs)
	}
	for rest := t.found; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Topic == rest[0].Topic {
			n++
		}
		t.show(rest[:n], len(dirs) > 1)
		rest = rest[n:]
	}
	if err := t.Out.Flush(); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	if t.code != ui.ExitOK {
		return &ui.ExitError{Code: t.code}
	}
	return nil
}

// nothing reports that there are no topics, and returns the exit code.
func (t *topicsListing) nothing(dirs []string) int {
	if t.topic != "" {
		fmt.Fprintf(t.Stderr, "oncelog: no topic %q in %s; 'oncelog topics' without --topic lists all\n", t.topic, ui.JoinSome(dirs))
		return ui.ExitFailed
	}
	fmt.Fprintf(t.Stderr, "oncelog: %s: no topics\n", ui.JoinSome(dirs))
	return ui.ExitOK
}

func (t *topicsListing) report(code int, err error) {
	t.Progress.Done()
	t.code = max(t.code, code)
	ui.Note(t.Stderr, "%v", err)
}

// read reads the extents of the partitions in a log directory.
func (t *topicsListing) read(dir string) error {
	c, err := ListContents(t.fs, dir)
	if err != nil {
		return err
	}
	if err := c.Refusal(dir); err != nil {
		return err
	}
	d := datadir.Read(t.fs, dir, "")
	if err = d.Flaws.Of(datadir.ManifestFile); err == nil {
		err = d.ReadRecovery(true)
	}
	if err != nil {
		code := ui.ExitFailed
		if wal.IsDamage(err) {
			code = ui.ExitDamaged
		}
		t.report(code, fmt.Errorf("%s: %w; sizes and offsets are those of the segment files", dir, err))
	}
	before := len(t.found)
	for i, tp := range c.Partitions {
		if t.topic != "" && tp.Topic != t.topic {
			continue
		}
		t.Progress.Step(dir, i, len(c.Partitions))
		s := d.Source(d.Manifest.StoredPartition(tp))
		path, start := s.Dir, s.Points.LogStart
		if !s.Points.Listed {
			start = batch.None
		}
		e, err := extentReader{fs: s.View(s.Pieces), checked: !s.Clean}.readSteady(path, start)
		if errors.Is(err, fs.ErrNotExist) && !isThere(t.fs, path) { // it was deleted meanwhile
			continue
		}
		if err != nil {
			t.report(ui.ExitFailed, cannotVerify(path, err))
			continue
		}
		if e.damage != nil && s.Clean {
			t.report(ui.ExitDamaged, fmt.Errorf("%s: what follows offset %d cannot be read: %w; 'oncelog verify' shows all of the damage", path, e.logEnd-1, e.damage))
		}
		t.found = append(t.found, placedExtent{tp, e, dir})
	}
	if !d.Clean && len(t.found) > before {
		t.report(ui.ExitOK, fmt.Errorf("%s is in use or was not stopped cleanly: the ends are estimates; 'oncelog verify' shows what recovery keeps", dir))
	}
	return nil
}

func isThere(fsys vfs.FS, path string) bool {
	_, err := fsys.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// show prints a topic, or with --partitions its partitions. placed adds the directory of each
// partition.
func (t *topicsListing) show(of []placedExtent, placed bool) {
	if !t.partitions {
		t.showTopic(of)
		return
	}
	for i := range of {
		p, w := &of[i], t.Out
		w.Begin("partition")
		if w.JSON {
			w.String("topic", p.Topic)
			w.Int("partition", int64(p.Index))
		} else {
			w.String("partition", p.String())
		}
		addExtent(w, &p.extent)
		if w.JSON {
			w.Int("local_start", p.localStart)
			w.Int("segments", int64(p.segments))
		}
		if w.JSON || placed {
			w.String("directory", p.dir)
		}
		w.End()
	}
}

func (t *topicsListing) showTopic(of []placedExtent) {
	sum, w := of[0].extent, t.Out
	for i := range of[1:] {
		e := &of[1+i]
		sum.bytes += e.bytes
		sum.logStart, sum.logEnd = min(sum.logStart, e.logStart), max(sum.logEnd, e.logEnd)
		if sum.first == batch.None || e.first != batch.None && e.first < sum.first {
			sum.first = e.first
		}
		sum.last = later(sum.last, e.last)
		sum.estimated = sum.estimated || e.estimated
	}
	w.Begin("topic")
	w.String("topic", of[0].Topic)
	if w.JSON {
		w.Int("partitions", int64(len(of)))
	} else {
		w.Int("parts", int64(len(of)))
	}
	addExtent(w, &sum)
	w.End()
}

// addExtent adds an extent to a row.
func addExtent(o *ui.Output, e *extent) {
	if o.JSON {
		o.Int("bytes", e.bytes)
		o.Int("log_start", e.logStart)
		o.Int("log_end", e.logEnd)
		o.OptionalInt("first_ms", e.first, e.first != batch.None)
		o.OptionalInt("last_ms", e.last, e.last != batch.None)
		if e.estimated {
			o.Bool("estimated", true)
		}
		return
	}
	offsets := "-"
	if e.logEnd > e.logStart {
		offsets = fmt.Sprintf("%d-%d", e.logStart, e.logEnd-1)
	}
	o.Cell("size", ui.SizeText(e.bytes), true)
	o.Cell("offsets", offsets, true)
	o.Cell("first", minuteText(e.first), false)
	o.Cell("last", minuteText(e.last), false)
}

// minuteText returns a time in ms to the minute, or "-" for none.
func minuteText(ms int64) string {
	if ms == batch.None {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04")
}
