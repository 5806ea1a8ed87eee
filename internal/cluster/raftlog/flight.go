package raftlog

import (
	"math"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Flight is a write that may overlap others. Its entries are not in the log until Finish.
type Flight struct {
	write
	// file is used by no other write in flight. Linux reports a failed write-back once for each
	// descriptor, so a sync through a shared one could take the error of another write.
	file   vfs.File
	direct bool
	stage  []byte // the log's own memory for direct writes, if no other write uses it
	bulk   *Bulk  // nil: the write has the data of its entries

	// Set by Flush.
	err     error
	written bool // so that err is that of the sync
}

// Start begins a write of entries that follow the Tail. The caller calls Flush of the result, and later
// Finish. The log becomes a user of the share of each entry that has one.
//
// Start returns nil if the write cannot overlap others, for example because it replaces entries or needs
// a new file. The caller then finishes all writes in flight, and calls Append.
func (l *Log) Start(entries []*pb.Entry, shares map[*pb.Entry]*Share, p Progress) *Flight {
	return l.start(entries, shares, p, nil)
}

func (l *Log) start(entries []*pb.Entry, shares map[*pb.Entry]*Share, p Progress, bulk *Bulk) *Flight {
	size, outlines := sizeOf(entries), [][]byte(nil)
	if bulk != nil {
		size, outlines = bulk.size, bulk.outlines
	}
	f := l.files[len(l.files)-1]
	pos := f.end
	if n := len(l.flights); n > 0 {
		pos = l.flights[n-1].end
	}
	behind := (pos - f.end) / blockBytes
	if entries[0].GetIndex() != l.Tail()+1 || !f.hasRoom(pos, size) || behind > math.MaxUint16 {
		return nil
	}
	file, direct := l.writer.lend(l.fsys, f.Name())
	if file == nil {
		return nil
	}
	w := &Flight{file: file, direct: direct}
	if direct && len(l.flights) == 0 {
		w.stage = l.writer.stage()
	}
	w.encode(f, pos, entries, outlines, shares, p)
	if w.bulk = bulk; bulk != nil {
		bulk.reserve(f, &w.write)
	}
	l.flights = append(l.flights, w)
	return w
}

// Tail returns the index of the last entry, including those in flight.
func (l *Log) Tail() uint64 {
	if n := len(l.flights); n > 0 {
		return l.flights[n-1].last.Index
	}
	return l.last.Index
}

// Flush writes and syncs the entries. It may run on any goroutine, at the same time as other calls.
func (w *Flight) Flush() {
	w.err = w.put(w.vectors, w.pos)
	if w.written = w.err == nil; w.written {
		w.err = w.file.Datasync()
	}
}

// put writes whole blocks.
func (w *Flight) put(vectors [][]byte, pos int64) error {
	switch {
	case w.stage != nil:
		return writeDirect(w.file, w.stage, vectors, pos)
	case w.direct:
		stage := vfs.TakeStage()
		defer stage.Release()
		return writeDirect(w.file, stage[:], vectors, pos)
	}
	_, err := w.file.WriteVAt(vectors, pos)
	return err
}

// Finish adds the entries of the oldest write in flight to the log. Its Flush must have returned. If that
// has failed, Finish returns the error, and later calls drop the writes that were started after it.
func (l *Log) Finish() error {
	w, f := l.flights[0], l.files[len(l.files)-1]
	l.flights = slices.Delete(l.flights, 0, 1)
	l.writer.giveBack(w.file)
	if w.err != nil || f.abandoned {
		w.release()
		w.bulk.drop()
		if w.written || len(l.flights) > 0 {
			f.abandoned = true
		} else { // The next write replaces it, as in flushInline. A full disk may have no room for another file.
			l.writer.settled = false
		}
		return OrNoRoom(w.err)
	}
	return l.add(f, &w.write)
}

// hasRoom reports whether the file takes a write of size bytes at a position.
func (f *file) hasRoom(pos, size int64) bool {
	return pos+size <= f.size && !f.abandoned
}

// checkIdle asserts that no write is in flight.
func (l *Log) checkIdle() {
	invariant.Check(len(l.flights) == 0, "the log is changed while writes are in flight")
}

// shareInFlight returns the share of an entry in flight, or nil.
func (l *Log) shareInFlight(e *pb.Entry) *Share {
	for _, w := range l.flights {
		if c, found := findCached(w.entries, w.last.Index, e); found {
			return c.share
		}
	}
	return nil
}
