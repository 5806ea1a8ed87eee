package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Files in the data directory for appends that are not yet in their segments.
const (
	tailFile    = "oncelog.tail"
	journalFile = "oncelog.journal"
)

// tailHeaderBytes is the size of the header of the tail file. The header is on the device
// since the file was created.
const tailHeaderBytes = 4096

// checkpointBytes is the number of bytes to recover in a store without a journal, while its
// checkpoints keep up with the appends.
const checkpointBytes = 64 << 20

// openSlack is the time that opening may take in addition to scanning, rewriting and a
// flush.
const openSlack = 20 * time.Millisecond

// Fill opens a store and appends c.Bytes bytes. It returns the open store after all
// appends are acknowledged at their level. Config.Crash calls it in the process that is
// killed.
func Fill(ctx context.Context, dir string, c Config) (*oncelog.Store, error) {
	c, err := c.Normalize()
	if err != nil {
		return nil, err
	}
	e := newEngine(&c, dir)
	e.dir = dir
	if err := e.begin(ctx); err != nil {
		return nil, err
	}
	e.noWait = true
	written := c
	written.Partitions = cmp.Or(c.Written, c.Partitions)
	if err := fill(ctx, &written, undrained{e}); err != nil {
		return nil, errors.Join(err, e.store.Close(context.Background()))
	}
	e.noWait = false
	last := newSource(&c, firstTransaction) // its append waits for all earlier ones
	err = last.fill(1)
	if err == nil {
		err = e.append(ctx, writer{}, last.next())
	}
	if err != nil {
		return nil, errors.Join(err, e.store.Close(context.Background()))
	}
	return e.store, nil
}

// undrained is an engine whose drain does nothing, so that the last appends stay in its
// buffers.
type undrained struct{ *engine }

func (undrained) drain(context.Context) error { return nil }

// recovery creates the directory of a crashed store and measures the time to open copies
// of it, after kill -9 and after power loss. With Config.Limits, references read and
// rewrite as many bytes as recovery must, in turn with it.
func (r *Report) recovery(ctx context.Context, c *Config, dir string, goals []goal) error {
	crashed := filepath.Join(dir, "crashed")
	c.reportProgress("%s: fill", c.name())
	if err := c.crash(ctx, crashed); err != nil {
		return err
	}
	bound := min(int64(checkpointBytes), c.Bytes)
	if info, err := os.Stat(filepath.Join(crashed, journalFile)); err == nil && c.Level == "fsync" {
		bound = min(info.Size(), c.Bytes)
	}
	side := func(name string, s side) namedSide {
		return namedSide{name: name, params: c.name(), metric: MetricSeconds, side: s}
	}
	sides := []namedSide{
		side("after kill", &reopening{config: c, crashed: crashed, parent: dir}),
		side("after power loss", &reopening{config: c, crashed: crashed, parent: dir, power: true}),
	}
	if c.Limits {
		sides = append(sides,
			side("scan and rewrite", &rewriting{config: c, name: filepath.Join(dir, "warm"), size: bound}),
			side("cold scan and rewrite", &rewriting{config: c, name: filepath.Join(dir, "cold"), size: bound, cold: canDrop}))
	}
	if goals == nil && c.Limits {
		goals = slices.Concat(ratiosOf("recovery", MetricSeconds, sides[0].name, sides[2]), ratiosOf("recovery", MetricSeconds, sides[1].name, sides[3]))
	}
	return r.runRounds(ctx, c, goals, sides...)
}

func (c *Config) crash(ctx context.Context, dir string) error {
	if c.Crash != nil {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		return c.Crash(ctx, dir, *c)
	}
	live := dir + "-live"
	if err := os.Mkdir(live, 0o755); err != nil {
		return err
	}
	s, err := Fill(ctx, live, *c)
	if err != nil {
		return err
	}
	return errors.Join(copyTree(dir, live), s.Close(context.Background()), os.RemoveAll(live))
}

// copyTree copies the directory of an open store and makes the copy durable. The files
// oncelog.* are copied first: bytes that the store meanwhile moves from them to segments
// are copied twice, not lost.
func copyTree(to, from string) error {
	var names []string
	err := filepath.WalkDir(from, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(from, name)
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, relative), 0o755)
		}
		names = append(names, relative)
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(names, func(a, b string) int { return copyOrder(a) - copyOrder(b) })
	for _, name := range names {
		err := copyFile(filepath.Join(to, name), filepath.Join(from, name), true)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a temporary file that was renamed meanwhile
			return err
		}
	}
	return nil
}

func copyOrder(name string) int {
	switch {
	case strings.HasPrefix(name, "oncelog."):
		return 0
	case strings.Contains(name, string(filepath.Separator)):
		return 1
	}
	return 2 // checkpoints
}

// reopening is a side that opens a copy of a crashed directory.
type reopening struct {
	config          *Config
	crashed, parent string
	power           bool
	rounds          int
}

func (o *reopening) prepare(context.Context) error { return nil }
func (o *reopening) close() error                  { return nil }

func (o *reopening) round(ctx context.Context) (s sample, err error) {
	o.rounds++
	dir := filepath.Join(o.parent, fmt.Sprintf("opened-%t-%d", o.power, o.rounds))
	if err := copyTree(dir, o.crashed); err != nil {
		return s, err
	}
	e := newEngine(o.config, o.parent)
	e.dir = dir
	config := *o.config
	if o.power {
		if config.AfterPowerLoss != nil {
			config.FS = config.AfterPowerLoss
		}
		e.config = &config
		if err := losePower(dir, config.AfterPowerLoss != nil); err != nil {
			return s, err
		}
	}
	processor, start := timeline.ProcessorTime(), time.Now()
	if err := e.reopen(ctx); err != nil {
		return s, err
	}
	s.ops, s.elapsed = 1, time.Since(start)
	s.processor = timeline.ProcessorTime() - processor
	err = errors.Join(e.checkPartitions(), e.store.Close(context.Background()))
	return s, errors.Join(err, os.RemoveAll(dir))
}

// losePower removes what a power loss removes. It drops the directory from the page
// cache. With otherBoot, the machine appears to have rebooted, and losePower also clears
// the slots of the mapped write buffer. Without a reboot, the store would report cleared
// slots as damage.
func losePower(dir string, otherBoot bool) error {
	if otherBoot {
		if err := emptyTail(filepath.Join(dir, tailFile)); err != nil {
			return err
		}
	}
	if !canDrop {
		return nil
	}
	return dropTree(dir)
}

// emptyTail overwrites the slots of a write buffer file with zeros, if the file exists.
func emptyTail(name string) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := f.Stat()
	// Write zeros instead of making a hole, which the store would have to fill when it
	// opens.
	for pos := int64(tailHeaderBytes); err == nil && pos < info.Size(); pos += readBytes {
		_, err = f.WriteAt(make([]byte, min(readBytes, info.Size()-pos)), pos)
	}
	err = errors.Join(err, f.Sync())
	return errors.Join(err, f.Close())
}

// checkPartitions returns the error of a partition that did not open.
func (e *engine) checkPartitions() error {
	for i := range e.config.Partitions {
		if _, err := e.store.Find(oncelog.TopicPartition{Topic: topicName, Index: int32(i)}); err != nil {
			return err
		}
	}
	return nil
}

// rewriting is the reference for recovery. It reads a file in pieces of 1 MiB, verifies
// the checksums, writes the pieces again in place, and flushes the file.
type rewriting struct {
	config *Config
	name   string
	size   int64
	cold   bool
	file   *os.File
	buffer []byte // reused, because new memory is slow
}

func (w *rewriting) prepare(ctx context.Context) (err error) {
	if w.file, err = os.OpenFile(w.name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644); err != nil {
		return err
	}
	w.buffer = make([]byte, readBytes)
	clear(w.buffer) // so that its pages are mapped
	c := *w.config
	c.Partitions, c.Bytes = 1, w.size
	if err := fill(ctx, &c, &fileWriter{files: []*os.File{w.file}}); err != nil {
		return err
	}
	return w.file.Sync()
}

func (w *rewriting) round(context.Context) (s sample, err error) {
	if w.cold {
		if err := dropCache(w.file); err != nil {
			return s, err
		}
	}
	buffer := w.buffer
	processor, start := timeline.ProcessorTime(), time.Now()
	for pos := int64(0); ; {
		n, err := w.file.ReadAt(buffer, pos)
		if err != nil && err != io.EOF {
			return s, err
		}
		whole, err := checkBatches(buffer[:n])
		if err != nil {
			return s, err
		}
		if whole == 0 {
			break
		}
		if _, err := w.file.WriteAt(buffer[:whole], pos); err != nil {
			return s, err
		}
		pos += int64(whole)
		s.bytes = pos
	}
	err = datasync(w.file)
	s.ops, s.elapsed = 1, time.Since(start)
	s.processor = timeline.ProcessorTime() - processor
	return s, err
}

func (w *rewriting) close() error {
	if w.file == nil {
		return nil
	}
	return errors.Join(w.file.Close(), os.Remove(w.name))
}
