package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// opener is one of the two ways to get a log without a store.
type opener func(dir string, o Options) (*Log, error)

func loadAndRecover(dir string, o Options) (*Log, error) {
	if err := o.FS.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := o.FS.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	o.Dir = dir
	l, err := loadLog(o)
	if err == nil && !o.ReadOnly {
		_, err = owner.Inside(l).Recover(context.Background())
	}
	return l, err
}

// lone is a log without a store in the directory "d", whose records have their offsets as values.
type lone struct {
	*testing.T
	opener opener
	mem    *vfs.Mem
	config Config
}

// eachOpener runs a test with Open, and with Load and Recover. A segment takes ten records.
func eachOpener(t *testing.T, test func(t *lone)) {
	for name, o := range map[string]opener{"Open": Open, "Load": loadAndRecover} {
		t.Run(name, func(t *testing.T) {
			test(&lone{T: t, opener: o, mem: vfs.NewMem(), config: Config{SegmentBytes: 10 * int64(len(numbered(0)))}})
		})
	}
}

func numbered(offset int64) batch.Batch { return plain(1, fmt.Sprintf("%04d", offset)) }

func (t *lone) ok(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (t *lone) try() (*Log, error) { return t.opener("d", Options{FS: t.mem, Config: t.config}) }

func (t *lone) open() *Log {
	t.Helper()
	l, err := t.try()
	t.ok(err)
	t.Cleanup(func() { _ = l.Abandon() })
	return l
}

// fill appends records until the log ends at end.
func (t *lone) fill(l *Log, end int64) *Log {
	t.Helper()
	for offset := l.Frontiers().LogEnd; offset < end; offset++ {
		_, err := l.Append(t.Context(), numbered(offset), AppendOptions{})
		t.ok(err)
	}
	return l
}

func (t *lone) delete(l *Log, below int64) *Log {
	t.Helper()
	_, err := l.DeleteRecords(t.Context(), below)
	t.ok(err)
	return l
}

func (t *lone) close(l *Log) Points {
	t.Helper()
	p, err := l.Close(t.Context())
	t.ok(err)
	return p
}

func (t *lone) losePower() { t.mem = t.mem.CrashClone(vfs.CrashOptions{}) }

// values reads the whole log, up to the first error.
func values(l *Log) (found []int64, err error) {
	var records batch.Records
	defer records.Close()
	for at := l.Frontiers().LogStart; at < l.Frontiers().HighWatermark; {
		f, err := l.Read(at, ReadOptions{})
		if err != nil {
			return found, err
		}
		for b := range f.Batches() {
			for records.Reset(b); records.Next(); {
				n, _ := strconv.ParseInt(string(records.Record().Value), 10, 64)
				found = append(found, n)
			}
		}
		at = f.NextOffset()
		f.Close()
	}
	return found, nil
}

func offsetsBetween(from, to int64) (all []int64) {
	for offset := from; offset < to; offset++ {
		all = append(all, offset)
	}
	return all
}

func (t *lone) want(l *Log, from, to int64) *Log {
	t.Helper()
	if got, err := values(l); err != nil || !slices.Equal(got, offsetsBetween(from, to)) {
		t.Fatalf("the log has %v (%v), want the records from %d to %d", got, err, from, to-1)
	}
	return l
}

// files returns the content of the files in the log's directory.
func (t *lone) files() map[string]string {
	t.Helper()
	entries, err := t.mem.ReadDir("d")
	t.ok(err)
	all := map[string]string{}
	for _, e := range entries {
		content, err := vfs.ReadFile(t.mem, filepath.Join("d", e.Name()), 64<<20)
		t.ok(err)
		all[e.Name()] = string(content)
	}
	return all
}

func (t *lone) change(base int64, do func(vfs.File) error) {
	t.Helper()
	f, err := t.mem.OpenFile(filepath.Join("d", segment.FileName(base, segment.KindLog)), os.O_RDWR, 0)
	t.ok(err)
	t.ok(errors.Join(do(f), f.Close()))
}

// damageRecord changes the last byte of the value of a record.
func (t *lone) damageRecord(offset int64) {
	t.change(offset-offset%10, func(f vfs.File) error {
		_, err := f.WriteAt([]byte{'x'}, (offset%10+1)*int64(len(numbered(0)))-2)
		return err
	})
}

func (t *lone) removeSegment(base int64) {
	for name := range t.files() {
		if n, ok := segment.ParseName(name); ok && n.Offset == base && n.Kind != segment.KindSnapshot {
			t.ok(t.mem.Remove(filepath.Join("d", name)))
		}
	}
}
