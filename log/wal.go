package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"syscall"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/bufpool"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
)

// Backing is the write-ahead path that the logs of a store share. Its methods are called
// before the first append of a log at its level, and when appends wait.
type Backing interface {
	// Writer returns what takes the appends of a log, at DurabilityFsync or at DurabilityOS.
	// It may write files.
	Writer(level Durability) (*wal.Writer, error)
	// Help does the background work of a store without goroutines for an append that waits
	// for the journal or for memory.
	Help()
	// FreeJournal is the part of Help that flushes nothing.
	FreeJournal()
	// Unblock empties a full journal with the space that the disk has. It returns
	// ErrNoSpace if that is not enough.
	Unblock() error
}

// directWriter takes the appends of a log without Backing.
var directWriter = new(wal.Writer)

// errNoWriter reports that the log has no writer: this is the first append at its level.
var errNoWriter = errors.New("log: no writer")

// makeWriter sets the writer for the present level, before the first append at it. That may
// have to wait for a change of topics, so it goes on alone if ctx ends.
func (l *Log) makeWriter(ctx context.Context) error {
	_, err := l.run(ctx, l.setWriter) // an error of ctx: nothing is appended yet
	return err
}

func (l *Log) setWriter() error {
	if l.o.Backing == nil {
		l.writer.CompareAndSwap(nil, directWriter)
		return nil
	}
	level := l.level()
	if level == DurabilityFsync { // the journal knows nothing of what recovery has left
		if err := l.catchUpContext(context.Background()); err != nil {
			return err
		}
	}
	w, err := l.o.Backing.Writer(level)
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
		w.Join(wal.Key{Topic: l.o.TopicID, Partition: l.o.Partition.Index}, member{l, journalWaiters{&l.front, w.Journal(), l.o.Workers.wakes}})
		l.front.enterJournal(reach{l.active.Base, l.active.Size(), l.front.logEnd.Load()})
	}
	l.writer.Store(w)
	return nil
}

// Ordered reports whether the commit journal orders what is appended: at DurabilityFsync
// nothing survives a crash without all that was published before it, in this log and all
// others that are ordered.
func (l *Log) Ordered() bool { return l.journal() != nil }

// journal returns the journal that the log's appends go through, or nil.
func (l *Log) journal() *wal.Journal { return l.writer.Load().Journal() }

// reserveLocked finds where an append of size bytes lands. It returns a wal.NoBufferError if the
// append has to wait for memory, and errNoWriter before the first append.
func (l *Log) reserveLocked(offset int64, size int) (wal.Target, error) {
	w := l.writer.Load()
	if w == nil {
		return 0, errNoWriter
	}
	at, pressed, err := w.Reserve(l.active.Buffer(), l.active.Size(), offset, size)
	switch {
	case err != nil: // waitMemory asks for it
	case at == wal.TargetBuffer && !l.buffered:
		l.buffered = true
		l.o.Workers.buffered(l)
	case pressed:
		l.o.Workers.unbuffered()
	}
	return at, err
}

// storeLocked puts a batch behind the published bytes, where reserveLocked has found room. For the
// arguments see wal.Buffer.Put. It returns the copy in the write buffer, or nil if the batch is in
// the segment file.
func (l *Log) storeLocked(at wal.Target, h *batch.Header, b batch.Batch, d *batch.Draft) ([]byte, error) {
	if at == wal.TargetBuffer {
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

// writeLocked writes batches, given in two parts, into the segment file behind the published bytes.
func (l *Log) writeLocked(at wal.Target, head, rest []byte) (err error) {
	l.vecs = [2][]byte{head, rest}
	if at == wal.TargetSynced {
		err = l.writeSynced(l.vecs[:])
	} else {
		err = writeTo(l.active, l.vecs[:])
	}
	clear(l.vecs[:]) // they belong to the caller
	return err
}

// writeSynced writes and syncs a large append before it is published. It releases appendMu
// meanwhile and keeps other appends out.
func (l *Log) writeSynced(bufs [][]byte) error {
	s := l.active
	l.appendMu.busy, l.appendMu.writing = true, true
	l.appendMu.write.Lock()
	l.appendMu.Unlock()
	err := writeTo(s, bufs)
	l.appendMu.write.Unlock()
	if err == nil {
		l.flushMu.Lock() // one sync of a file at a time
		if err = s.Datasync(); err == nil && l.unsyncedNames.Swap(false) {
			if err = l.o.FS.SyncDir(l.o.Dir); vfs.IsOutOfFiles(err) {
				l.unsyncedNames.Store(true)
			}
		}
		if err != nil && !isShortage(err) { // before another sync of the file can succeed
			err = l.fail("append to", err)
		}
		l.unlockFlush()
	}
	l.appendMu.Lock()
	l.appendMu.writing = false
	l.thawLocked()
	return err
}

// reach is a place in a log: a byte of a segment, and the offset there.
type reach struct{ segment, pos, next int64 }

// flushLimit returns up to where the write buffer may be written back: as far as the journal holds
// the log, or to the log end without one.
func (l *Log) flushLimit() reach {
	if l.journal() == nil {
		return reach{segment: -1, next: l.front.logEnd.Load()}
	}
	return l.front.journalEnd()
}

// member is the log as the journal sees it.
type member struct {
	*Log
	journalWaiters
}

// Durable moves the durable frontier.
func (m member) Durable(segment, pos, next int64) {
	before := m.front.journalFlushed(reach{segment, pos, next})
	if before.pos/writeBackBytes != pos/writeBackBytes {
		m.writeSoon()
	}
	m.o.Workers.releasable()
	if m.unsealed.Load() > 0 {
		m.o.Workers.submit(m.Log)
	}
}

// Fail disables appends, as in all logs of the store.
func (m member) Fail(err error) { _ = m.fail("journal", err) }

// flushJournal flushes the journal until it holds all queued appends. The caller must not
// hold a lock of the log that a checkpoint needs.
func (l *Log) flushJournal(ctx context.Context, j *wal.Journal) error {
	if !l.o.Workers.manual {
		err := j.Flush(ctx)
		if errors.Is(err, wal.ErrFull) {
			return errFull
		}
		return err
	}
	for runs := int64(-1); !j.IsFlushed() && j.Err() == nil && j.Stats().Runs != runs; {
		runs = j.Stats().Runs
		l.o.Backing.Help()
	}
	if j.IsFlushed() {
		return j.Err()
	}
	if err := l.journalRoom(j); err != nil || !j.IsStuck() {
		return err
	}
	return errFull // the disk has no space to overwrite it, and no other goroutine frees any
}

// journalRoom makes room in the journal of a store without goroutines.
func (l *Log) journalRoom(j *wal.Journal) error {
	l.o.Backing.FreeJournal()
	if err := j.Err(); err != nil {
		return err
	}
	if _, _, due := j.Due(); due {
		return fmt.Errorf("%w: the journal is full", ErrNoSpace)
	}
	return nil
}

// waitMemory waits until there may be memory again, or the log takes no appends. freed is the channel
// with which the append was refused.
func (l *Log) waitMemory(ctx context.Context, freed <-chan struct{}) error {
	j := l.journal()
	if j == nil { // the level has changed, and the append may no longer need memory
		return nil
	}
	w := l.front.register(FrontierDurable, math.MaxInt64, false, WaitsForMemory) // woken when the log fails or closes
	defer l.front.deregister(w)
	if err := l.writable(); err != nil {
		return err
	}
	l.metrics.memoryWaits.Add(1)
	l.o.Workers.memory.waiting.Add(1)
	defer l.o.Workers.memory.waiting.Add(-1)
	j.TryFlush() // only what the journal holds can be written back
	l.o.Workers.pressed()
	if l.o.Workers.manual {
		return l.helpMemory(freed)
	}
	select {
	case <-freed:
		return l.life.latched()
	case <-w.ready: // the append is tried again, and returns the error
		return nil
	case <-j.Stuck():
		return fmt.Errorf("%w: memory for appends is used up, and the journal, which is full, cannot take it", ErrNoSpace)
	case <-l.o.Workers.room.Short():
		return fmt.Errorf("%w: memory for appends is used up, and cannot be written into the segments", ErrNoSpace)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// helpMemory is waitMemory for a store without goroutines. After a shortage of space the
// journal has to be emptied before it takes what is in memory, and that has to be written
// back then: one step of help each.
func (l *Log) helpMemory(freed <-chan struct{}) error {
	for range 3 {
		l.o.Workers.pressed()
		l.o.Backing.Help()
		select {
		case <-freed:
			return l.life.latched()
		default:
		}
	}
	return fmt.Errorf("%w: memory for appends is used up", ErrNoSpace)
}
