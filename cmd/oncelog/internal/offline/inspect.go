package offline

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/follow"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// inspectionGCPercent limits the garbage that printing creates. With Go's default, a long list doubles
// the memory of the process.
const inspectionGCPercent = 30

// Inspect calls look with a view of the directories, and flushes the output. It reports the partitions
// that could not be read, and returns the error of look with its exit code.
func Inspect(s *ui.Session, dirs []string, now func() time.Time, look func(*View) error) error {
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(inspectionGCPercent))
	}
	v := &View{fs: vfs.Machine(), now: now, stderr: s.Stderr}
	v.setDirs(dirs)
	v.watch.progress, v.watch.name = s.Progress, v.Name()
	defer v.Close()
	err := look(v)
	v.watch.done()
	if e := s.Out.Flush(); e != nil && err == nil {
		err = fmt.Errorf("write the output: %w", e)
	}
	return v.exitError(err)
}

// Note prints a remark on standard error.
func (v *View) Note(format string, a ...any) { ui.Note(v.stderr, format, a...) }

// Skip records that a part of the directories could not be read. The command shows the rest, and then fails.
func (v *View) Skip(err error) { v.skipped = append(v.skipped, err) }

// SkipPartition calls Skip with the error of a partition, unless the error is nil or the topic was deleted.
func (v *View) SkipPartition(tp topic.Partition, err error) {
	if err != nil && !errors.Is(err, oncelog.ErrUnknownPartition) {
		v.Skip(fmt.Errorf("%s: %w", tp, err))
	}
}

// exitError reports what could not be read, and returns the error of the run with its exit code.
func (v *View) exitError(err error) error {
	code := ui.ExitOK
	for _, e := range slices.Concat(v.Damage, v.skipped) {
		advice := ""
		if IsDamaged(e) && !errors.Is(e, oncelog.ErrPartitionMissing) {
			advice = "; 'oncelog verify' shows all of the damage"
		}
		v.Note("%v%s", e, advice)
		if code = max(code, ui.ExitDamaged); !IsDamaged(e) {
			code = ui.ExitFailed
		}
	}
	switch _, coded := errors.AsType[*ui.ExitError](err); {
	case coded:
		return err
	case err != nil && IsDamaged(err):
		return &ui.ExitError{Code: ui.ExitDamaged, Err: err}
	case err != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	case code != ui.ExitOK:
		return &ui.ExitError{Code: code}
	}
	return nil
}

// IsDamaged reports whether an error of a View means that data is damaged, as opposed to unreadable.
func IsDamaged(err error) bool {
	return IsDamage(err) || refusedAsDamaged(err) ||
		errors.Is(err, txn.ErrCorrupt) || errors.Is(err, oncelog.ErrOffsetsDamaged)
}

// CountBytesMax is the largest number of bytes that a command reads to count records.
const CountBytesMax = 64 << 20

// CountRecords counts the records from an offset on that a consumer at an isolation level
// receives. It reads all of them.
func CountRecords(l *log.Log, offset int64, i log.Isolation) (n int64, err error) {
	n, _, err = grouplag.Records(l.Read, offset, i, math.MaxInt64)
	return n, err
}

// RefuseNode returns an error if the first directory belongs to a cluster node, which no command may change.
func (v *View) RefuseNode() error { return memberRefusal(v.fs, v.Dirs[0], true) }

// OpenWritable opens a log directory for writing, to end transactions, with all other maintenance
// disabled as far as possible. The error includes advice.
func (v *View) OpenWritable(dir string) (_ *oncelog.Store, closeStore func() error, err error) {
	clean := follow.HasCleanMark(v.fs, dir)
	fsys := Interruptible(context.Background(), v.fs, v.watch.read)
	warn := func(e oncelog.Event) {
		if e.Kind == oncelog.EventReplicated {
			v.Note("%s: %v", dir, e.Err)
		}
	}
	s, err := oncelog.Open(dir, oncelog.Options{FS: fsys, MetadataDir: v.metadata, Events: warn,
		RetentionInterval: forever, ProducerExpiration: forever, OffsetsRetention: forever,
		Transactions: oncelog.TransactionOptions{Manual: true}})
	switch {
	case errors.Is(err, oncelog.ErrLocked):
		return nil, nil, fmt.Errorf("%w, or end the transaction there; nothing was changed", err)
	case err != nil:
		return nil, nil, err
	case !clean:
		v.Note("%s was not stopped cleanly: it was recovered, as 'oncelog recover' does", dir)
	}
	return s, func() error {
		if err := s.Close(context.Background()); err != nil {
			return fmt.Errorf("close %s: %w; 'oncelog recover %s' brings it in order", dir, err, ui.LastArgument(dir))
		}
		return nil
	}, nil
}
