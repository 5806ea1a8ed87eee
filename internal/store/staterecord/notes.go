package staterecord

import (
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/storage"
)

// The names of the headers that hold Notes.
//
//	oncelog.accept    state epoch:32  offset:64...
//	oncelog.cut       offset:64
//	oncelog.failures  (offset:64  length:16  text)...
//	oncelog.letters   topic id:128  partition:32  offset:64
//	oncelog.queue     see Queue
const (
	HeaderAccept   = "oncelog.accept"
	HeaderCut      = "oncelog.cut"
	HeaderFailures = "oncelog.failures"
	HeaderLetters  = "oncelog.letters"
	HeaderQueue    = "oncelog.queue"
)

// Notes is what oncelog adds to a record. A reader that ignores them may deliver a record again, but
// never skips one.
type Notes struct {
	// Accept has the offsets that are accepted if the transaction of the record's batch commits, and
	// if the share partition still has the state epoch AcceptEpoch.
	Accept      []int64
	AcceptEpoch int32
	// Cut says, if HasCut is set, that earlier transactions no longer accept offsets from Cut on.
	Cut    int64
	HasCut bool
	// Letters is where dead letters are being written, or zero.
	Letters Letters
	Queue   Queue
	// Failures adds to those of the earlier records, back to the last snapshot.
	Failures []Failure
}

// Failure is the error with which a pool has given a record up, for its dead letter.
type Failure struct {
	Offset int64
	Text   string // shorter than 32 KiB
}

// FailureOverhead is the size of a stored Failure without its text.
const FailureOverhead = 10

// Letters is a place in a dead-letter topic. The letters of archiving records may be at From or later.
type Letters struct {
	Topic storage.TopicID
	Index int32
	From  int64
}

// NoteWriter encodes notes in memory that it reuses. The zero value is ready to use.
type NoteWriter struct {
	headers []batch.RecordHeader
	values  []byte
}

// Headers returns the headers for n. They are valid until the next call.
func (w *NoteWriter) Headers(n *Notes) []batch.RecordHeader {
	be := binary.BigEndian
	w.headers, w.values = w.headers[:0], w.values[:0]
	from := 0
	add := func(name string) {
		w.headers, from = append(w.headers, batch.RecordHeader{Key: name, Value: w.values[from:]}), len(w.values)
	}
	if len(n.Accept) > 0 {
		w.values = be.AppendUint32(w.values, uint32(n.AcceptEpoch))
		for _, offset := range n.Accept {
			w.values = be.AppendUint64(w.values, uint64(offset))
		}
		add(HeaderAccept)
	}
	if n.HasCut {
		w.values = be.AppendUint64(w.values, uint64(n.Cut))
		add(HeaderCut)
	}
	if len(n.Failures) > 0 {
		for _, f := range n.Failures {
			w.values = be.AppendUint64(w.values, uint64(f.Offset))
			w.values = be.AppendUint16(w.values, uint16(len(f.Text)))
			w.values = append(w.values, f.Text...)
		}
		add(HeaderFailures)
	}
	if l := n.Letters; l != (Letters{}) {
		w.values = be.AppendUint64(be.AppendUint32(append(w.values, l.Topic[:]...), uint32(l.Index)), uint64(l.From))
		add(HeaderLetters)
	}
	if !n.Queue.isZero() {
		w.values = n.Queue.appendTo(w.values)
		add(HeaderQueue)
	}
	return w.headers
}

// ReadNotes decodes the headers of a record, and skips those that it does not know.
func ReadNotes(h batch.Headers) (n Notes, err error) {
	for name, value := range h.All() {
		r := wire.Reader{Rest: value}
		offset := func() int64 {
			o := r.Int64()
			if o < 0 || o > OffsetMax {
				r.Fail(fmt.Errorf("the offset is %d", o))
			}
			return o
		}
		switch string(name) {
		case HeaderAccept:
			for n.AcceptEpoch = r.Int32(); len(r.Rest) > 0; {
				n.Accept = append(n.Accept, offset())
			}
		case HeaderCut:
			n.Cut, n.HasCut = offset(), true
		case HeaderFailures:
			for len(r.Rest) > 0 && r.Err == nil {
				f := Failure{Offset: offset()}
				f.Text = string(r.Take(int(uint16(r.Int16()))))
				n.Failures = append(n.Failures, f)
			}
		case HeaderLetters:
			n.Letters = Letters{Topic: r.UUID(), Index: r.Int32(), From: offset()}
		case HeaderQueue:
			n.Queue = readQueue(&r)
		default:
			continue
		}
		if err := r.End(); err != nil {
			return Notes{}, fmt.Errorf("header %s: %w", name, err)
		}
	}
	return n, nil
}
