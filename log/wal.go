package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// directWriter takes the appends of a log without Backing.
var directWriter = new(wal.Writer)

// makeWriter sets the writer for the present level, before the first append at it. That may
// have to wait for a change of topics, so it goes on alone if ctx ends.
func (l *Log) makeWriter(ctx context.Context) error {
	_, err := l.run(ctx, l.setWriter) // an error of ctx: nothing is appended yet
	return err
}

func (l *Log) setWriter() error {
	if l.o.host.Backing == nil {
		l.writer.CompareAndSwap(nil, directWriter)
		return nil
	}
	level := l.level()
	if level == DurabilityFsync { // the journal knows nothing of what recovery has left
		if err := l.catchUpContext(context.Background()); err != nil {
			return err
		}
	}
	w, err := l.o.host.Backing.Writer(level == DurabilityFsync)
	if err != nil {
		return err
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.writer.Load() != nil || l.level() != level {
		return nil // another append set it, or the level changed: the caller looks again
	}
	if err := l.writable(); err != nil {
		return err
	}
	if w.Journal() != nil {
		w.Join(wal.Key{Topic: l.o.host.TopicID, Partition: l.o.Partition.Index}, journalClient{l, w.Journal()})
		l.o.Workers.memory.freed.Store(w.MemoryFreed())
		l.o.Workers.journal.Store(w.Journal())
		l.front.EnterJournal(frontier.Position{Segment: l.active.Base, Pos: l.active.Size(), Next: l.front.LogEnd()})
	}
	l.writer.Store(w)
	return nil
}

// reserveLocked returns where an append of size bytes is stored, or what it lacks.
func (l *Log) reserveLocked(offset int64, size int) (wal.Target, error) {
	l.appendMu.AssertHeld()
	w := l.writer.Load()
	if w == nil {
		return 0, lackWriter
	}
	at, noMemory := w.Reserve(l.active.Buffer(), l.active.Size(), offset, size)
	switch {
	case noMemory && at == wal.TargetBuffer:
		return 0, lackMemory
	case at == wal.TargetSynced && l.appendMu.MustYieldLocked(false):
		return 0, lackThaw
	case at == wal.TargetSegment && l.appendMu.MustYieldLocked(size <= wal.LargeBytes):
		return 0, lackTurn
	case noMemory && at == wal.TargetSynced: // Idle logs keep their memory until they are asked for it.
		l.o.Workers.requestMemory()
	case noMemory:
		l.o.Workers.noteUnbuffered()
	case at == wal.TargetBuffer && !l.buffered:
		l.buffered = true
		l.o.Workers.setHolder(l, true)
	}
	return at, nil
}

// storeLocked puts a batch behind the published bytes, where reserveLocked has found room. For the
// arguments see wal.Buffer.Put. It returns the copy in the write buffer, or nil if the batch is in
// the segment file.
func (l *Log) storeLocked(at wal.Target, h *batch.Header, b batch.Batch, d *batch.Draft) ([]byte, error) {
	l.appendMu.AssertHeld()
	if at == wal.TargetBuffer && l.active.Buffer().Room() >= h.Size { // A run loses its room at the first error.
		// After an error oncelog.tail has no block for it; the segment has. The journal's buffer is
		// not mapped: there the bytes of the caller have failed.
		if data, err := l.active.Buffer().Put(h, b, d, l.active.Size()); err == nil || l.journal() != nil {
			return data, err
		}
	}
	if d != nil {
		scratch := bufpool.Get(h.Size)
		err := encode(d, scratch.B, h)
		if err == nil {
			err = l.writeLocked(at, scratch.B, nil)
		}
		bufpool.Put(scratch)
		return nil, err
	}
	if err := stampHead(l.head[:], b, h); err != nil {
		return nil, err
	}
	return nil, l.writeLocked(at, l.head[:], b[batch.HeaderSize:])
}

// The bytes of an append may be mapped, as the records of Scan are. Their fault must not end the
// append while it holds the lock, so the next three functions return it as ErrFault.

// stampHead sets head to the header with which b is stored, and h.CRC to its checksum.
func stampHead(head, b batch.Batch, h *batch.Header) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	copy(head, b)
	if head.MaxTimestamp() != h.MaxTimestamp || head.Attributes() != h.Attributes {
		batch.Restamp(head, b[batch.HeaderSize:], h.Timestamps(), h.MaxTimestamp)
		h.CRC = head.CRC()
	}
	head.Stamp(h.BaseOffset, h.LeaderEpoch)
	return nil
}

// writeTo is s.Write.
func writeTo(s *segment.Segment, bufs [][]byte) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	if err = s.Write(bufs); errors.Is(err, syscall.EFAULT) {
		return fmt.Errorf("%w: %w", ErrFault, err)
	}
	return err
}

// encode is d.Encode.
func encode(d *batch.Draft, dst []byte, h *batch.Header) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	d.Encode(dst, h)
	return nil
}

// writeLocked writes batches, given in two parts, into the segment file behind the published bytes. It releases
// appendMu meanwhile, because any write can wait for the disk.
func (l *Log) writeLocked(at wal.Target, head, rest []byte) (err error) {
	l.appendMu.AssertHeld()
	l.vecs = [2][]byte{head, rest}
	if at == wal.TargetSynced {
		err = l.writeSynced(l.vecs[:])
	} else {
		err = l.writeCached(l.vecs[:])
	}
	clear(l.vecs[:]) // they belong to the caller
	return err
}

// writeCached writes an append to the page cache, and keeps other appends out meanwhile.
func (l *Log) writeCached(bufs [][]byte) (err error) {
	s := l.active
	s.Buffer().Skip() // Erasure closes the current chunk too, so this needs the lock.
	l.unlockedIO(appendlock.Write, func() { err = writeTo(s, bufs) })
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	return err
}

// writeSynced writes and syncs a large append before it is published. It releases appendMu meanwhile and keeps
// other appends out. Whatever can lack a descriptor comes before the write; see syncLargeBatch.
func (l *Log) writeSynced(bufs [][]byte) error {
	s := l.active
	l.appendMu.HoldLocked(appendlock.Sync)
	defer l.releaseLocked(appendlock.Sync)
	if l.unsyncedNames.Load() > 0 {
		l.appendMu.Unlock()
		err := l.flushNames()
		l.appendMu.Lock()
		if err = cmp.Or(err, l.life.stopped(FrontierDurable)); err != nil {
			return err
		}
	}
	err := s.KeepOpen(func() (err error) {
		l.appendMu.UnlockAndWrite(func() { err = writeTo(s, bufs) })
		defer l.appendMu.Lock()
		if err != nil {
			return err
		}
		return l.syncLargeBatch(s)
	})
	// If the log has failed meanwhile, the sync proves nothing, and the journal may have been read for a Reopen.
	return cmp.Or(err, l.life.stopped(FrontierDurable))
}
