package sim

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// alone has logs from log.Open. Unlike bare, it keeps nothing for them, and its options do not say who
// wrote their segments.
type alone struct {
	*bare
	replicated bool
}

func aloneOpener(order []topic.Partition, configs map[topic.Partition]log.Config, replicated bool) opener {
	return func(fsys vfs.FS, now func() time.Time) (system, error) {
		b := &bare{fs: fsys, now: now, workers: log.ManualWorkers(), order: order, configs: configs, logs: map[topic.Partition]*log.Log{}}
		a := &alone{bare: b, replicated: replicated}
		return a, a.open()
	}
}

func (a *alone) open() error {
	if err := a.fs.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := a.fs.SyncDir("."); err != nil {
		return err
	}
	for _, tp := range a.order {
		if err := a.reopen(tp); err != nil {
			return err
		}
	}
	return nil
}

func (a *alone) reopen(tp topic.Partition) error {
	if l := a.logs[tp]; l != nil {
		_ = l.Abandon() // It may have failed before.
	}
	delete(a.logs, tp)
	o := log.Options{FS: a.fs, Config: a.configs[tp], Replicated: a.replicated, Workers: a.workers, Now: a.now}
	l, err := log.Open(filepath.Join(dir, tp.String()), o)
	if err == nil {
		a.logs[tp] = l
	}
	return err
}

func (a *alone) record(topic.Partition, log.Points) error { return nil }

func (a *alone) checkpoint() error {
	var errs error
	for _, tp := range a.order {
		if l := a.logs[tp]; l != nil && l.Failed() == nil {
			_, err := l.Checkpoint(ctx)
			errs = errors.Join(errs, err)
		}
	}
	return errs
}

func (a *alone) close() error {
	var errs error
	for _, tp := range a.order {
		l := a.logs[tp]
		if l == nil {
			return errors.New("a partition did not open")
		}
		_, err := l.Close(ctx)
		errs = errors.Join(errs, err)
	}
	return errs
}
