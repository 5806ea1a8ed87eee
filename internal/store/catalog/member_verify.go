package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Verify reads all partitions, and adds those with wrong bytes to Damaged. It removes those whose
// wrong bytes were deleted since.
func (m *Member) Verify(ctx context.Context) error {
	return m.verify(ctx, m.c.all(), &reading{}, func(int) {})
}

// reading is how far a member has read its partitions, in their order.
type reading struct {
	partition topic.Partition // zero: it has not begun
	offset    int64
}

// verify reads on from at, which it moves only past what is sound or durably recorded as damaged.
func (m *Member) verify(ctx context.Context, list []*partition, at *reading, pause func(bytes int)) error {
	var errs errorList
	from, passes := *at, true
	for _, p := range list {
		if p.log == nil || p.Partition.Compare(from.partition) < 0 {
			continue
		}
		first := int64(0)
		if p.Partition == from.partition {
			first = from.offset
		}
		err := owner.Inside(p.log).VerifyBatches(ctx, first, func(bytes int, next int64) {
			if passes {
				*at = reading{p.Partition, next}
			}
			pause(bytes)
		})
		switch {
		case err == nil:
			if first == 0 && m.c.checkpoints.Verified(p.Partition) {
				m.notify()
			}
		case errors.Is(err, log.ErrClosed) && !m.c.closed.Load():
			err = nil
		case isDamage(err):
			m.ReadFailed(p.Partition, err)
			err = m.RecordDamage(ctx)
		case ctx.Err() != nil || m.c.closed.Load():
			return err
		}
		if err != nil {
			errs.add(fmt.Errorf("verify %s: %w", p.Partition, err))
			passes = false
		}
	}
	errs.add(m.c.checkpoints.Write(ctx, false))
	return errs.join()
}

// VerifiedFile has the time at which a member last read all its partitions, in ms since 1970. While it
// reads them again, a second line has the topic, partition and offset at which to go on.
const VerifiedFile = layout.Verified

// It does that once a week, since no client reads the segments of a follower, and slowly.
const (
	verifyInterval       = 7 * 24 * time.Hour
	verifyBytesPerSecond = 64 << 20
	verifyRecordBytes    = 1 << 30 // at most so much is read again after a crash
	verifyDelay          = time.Minute
	verifyLookInterval   = 10 * time.Minute
)

// KeepVerifying calls Verify when that is due, until ctx ends. The next opening goes on where it was.
func (m *Member) KeepVerifying(ctx context.Context) {
	for pause := verifyDelay; wait.Sleep(ctx, pause) == nil; pause = verifyLookInterval {
		err := errors.Join(m.verifyDamaged(ctx), m.verifyIfDue(ctx))
		if err != nil && ctx.Err() == nil {
			m.c.failed(topic.Partition{}, "verify", err)
		}
	}
}

// verifyDamaged reads the damaged partitions of a leader again. A leader repairs nothing, and an empty node can copy
// no partition that counts as damaged. The wrong bytes may have been deleted since, or a read may have failed once.
func (m *Member) verifyDamaged(ctx context.Context) error {
	damaged := slices.DeleteFunc(slices.Clone(m.c.all()), func(p *partition) bool {
		return m.c.checkpoints.Damage(p.Partition) != datadir.Corrupt
	})
	if m.role.Load() != leading || len(damaged) == 0 {
		return nil
	}
	return m.verify(ctx, damaged, &reading{}, func(bytes int) { paceVerify(ctx, bytes) })
}

func paceVerify(ctx context.Context, bytes int) {
	_ = wait.Sleep(ctx, time.Duration(bytes)*time.Second/verifyBytesPerSecond) // The next read notices the end of ctx.
}

func (m *Member) verifyIfDue(ctx context.Context) error {
	c := m.c
	path, now := filepath.Join(c.dir, VerifiedFile), c.o.Log.Now()
	text, err := vfs.ReadFile(c.fs, path, datadir.RootFileMax)
	if ignoreMissing(err) != nil {
		return err
	}
	var last int64 // 0 makes it due
	var at reading
	if _, err := fmt.Sscan(string(text), &last, &at.partition.Topic, &at.partition.Index, &at.offset); err != nil {
		at = reading{}
	}
	if now.Sub(time.UnixMilli(last)).Abs() < verifyInterval {
		return nil
	}
	record := func() error {
		return vfs.Replace(c.o.Log.FS, path, fmt.Appendf(nil, "%d\n%s %d %d\n", last, at.partition.Topic, at.partition.Index, at.offset))
	}
	unrecorded := 0
	err = m.verify(ctx, c.all(), &at, func(bytes int) {
		if unrecorded += bytes; unrecorded >= verifyRecordBytes {
			unrecorded = 0
			_ = record() // the next one has this too, and the last one is checked
		}
		paceVerify(ctx, bytes)
	})
	if err != nil {
		return errors.Join(err, record())
	}
	return vfs.Replace(c.fs, path, fmt.Appendln(nil, now.UnixMilli()))
}
