package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Open opens the log in a directory, and returns it ready for appends and reads. It creates the directory if its
// parent exists. The zero Options give a log whose appends are on the disk when they return, and that deletes
// nothing by itself. A new log is closed to users other than the directory's owner and group. The caller must call Close.
//
// Open locks the directory, and recovers the log if it was not closed. The log stores its log start and its
// recovery point in the directory, so deleted records stay deleted, and damage below the recovery point is reported
// and never cut off. In the background it moves the recovery point every 30 seconds or 64 MiB, applies the
// retention of Options.Config, and forgets idle producers. It does not compact.
//
// With Options.ReadOnly, Open takes no lock and changes nothing, so it can read a log that another process writes.
// The result has the records that were there at that moment. Open the log again to see later ones. If the writer
// removes records meanwhile, a read of them can return fs.ErrNotExist. If the writer reuses their offsets after
// Rewind or Reset, a read can also return the new records, or report damage that is gone when the log is opened again.
//
// A store that is running or has crashed may have its newest records only in its journal, and this log then lacks
// them. To read those too, open the whole store with oncelog.Options.ReadOnly.
//
// Open returns ErrLocked if another writer has the directory, or if it is a partition of a store that is running.
// It also refuses a partition of a store that was not closed, because the store's journal may have its last
// records. It returns a *CorruptionError for damage, which PlanRepair can repair, and ErrInvalidOptions.
func Open(dir string, o Options) (*Log, error) {
	l, err := open(dir, o)
	if err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, err)
	}
	return l, nil
}

func open(dir string, o Options) (*Log, error) {
	if err := o.validateForOpen(dir); err != nil {
		return nil, err
	}
	if err := o.Config.checkUnits(); err != nil {
		return nil, err
	}
	o, err := o.withDir(dir)
	if err != nil {
		return nil, err
	}
	if o.ReadOnly {
		return load(o)
	}
	if err := o.makeDir(); err != nil {
		return nil, err
	}
	if _, total := vfs.Space(o.FS, o.Dir); total > 0 {
		o.diskShare = max(total/segmentsPerDiskMin, diskShareMin)
	}
	lock, err := o.lockDir()
	if err != nil {
		return nil, err
	}
	if err := vfs.CloseNew(o.FS, o.Dir, layout.LogLock, isLogFile); err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	hasOwnWorkers := o.Workers == nil
	if hasOwnWorkers {
		o.Workers = startWorkers(1, 1)
	}
	background, cancel := context.WithCancel(context.Background())
	alone := standalone{lock: lock}
	// The goroutines are not waited for, because Options.Events may close the log on one of them. Each of them
	// finds the log closed before it would change a file.
	alone.stop = func() {
		cancel()
		if hasOwnWorkers {
			o.Workers.stop()
		}
	}
	l, err := load(o)
	if err != nil {
		return nil, errors.Join(err, alone.release())
	}
	l.alone.stop = alone.stop
	l.holdLock(lock)
	if _, err := l.recover(context.Background()); err != nil {
		return nil, errors.Join(err, l.Abandon())
	}
	if !o.Workers.isManual() {
		l.alone.upkeep = newUpkeep(l)
		go l.alone.upkeep.run(background)
	}
	return l, nil
}

// withDir returns the options for a log that Open opens in dir.
func (o Options) withDir(dir string) (Options, error) {
	if o.FS == nil {
		absolute, err := filepath.Abs(dir) // The process may change its working directory later.
		if err != nil {
			return o, fmt.Errorf("find the working directory: %w; open an absolute path", err)
		}
		o.FS = vfs.Machine()
		dir = absolute
	}
	o.Dir = filepath.Clean(dir)
	o.isFromOpen = true
	if named, err := topic.ParseDir(filepath.Base(o.Dir)); err == nil && o.Partition.Topic == "" {
		o.Partition = named
	}
	if o.host.Files == nil {
		o.host.Files = segment.NewFiles(openSealedMax, openActiveMax).WithWindows(segment.WindowLimits{
			Count: openWindowsMax, Stride: segment.WindowStride, ReadMin: segment.WindowReadMin})
	}
	_, err := o.FS.Stat(filepath.Join(o.Dir, logdir.ManifestName))
	if err == nil {
		return o, errors.New("it is the data directory of a store: open it with package oncelog, or name one of its partitions")
	}
	return o, nil
}

// Limits on what a log from Open keeps open. They are small, because a program may open many logs.
const (
	openSealedMax  = 16
	openActiveMax  = 2 * sealingMax
	openWindowsMax = 16
)

// Deletion frees only whole segments. If one segment filled the disk, a log that keeps its last records could never
// free any space. These constants limit the share of its file system that one segment takes.
const (
	segmentsPerDiskMin = 8
	diskShareMin       = 1 << 20
)

// isLogFile reports whether an entry of a directory shows that a log is there.
func isLogFile(e fs.DirEntry) bool {
	_, isSegment := segment.ParseName(e.Name())
	return isSegment || layout.Partition.Has(e.Name())
}

// makeDir creates the directory if it is missing, and makes its name durable. An earlier call may have ended
// between these two steps, so it syncs the name until the log has stored its points.
func (o *Options) makeDir() error {
	info, err := o.FS.Stat(o.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := o.checkParent(); err != nil { // A store would take the new directory for a partition.
			return err
		}
		err = vfs.MkdirClosed(o.FS, o.Dir)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: make its parent directory first", err)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	case err != nil:
		return err
	case !info.IsDir():
		return errors.New("it is a file: name a directory, or move the file away")
	}
	if _, err := o.FS.Stat(filepath.Join(o.Dir, logdir.PointsName)); err == nil {
		return nil
	}
	err = o.FS.SyncDir(filepath.Dir(o.Dir))
	if errors.Is(err, fs.ErrPermission) { // Then this user has not created the directory.
		return nil
	}
	return err
}
