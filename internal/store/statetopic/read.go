package statetopic

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/log"
)

// AppendKey appends the start of a key: the number of its type, and the id.
func AppendKey(dst []byte, number int16, id string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(number))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(id)))
	return append(dst, id...)
}

// KeyID returns the id that a key is about. ok is false if the key names none. All types of
// keys begin with their number and the id, those of newer versions of Kafka too.
func KeyID(key []byte) (id string, ok bool) {
	r := wire.Reader{Rest: key}
	r.Int16()
	id = r.Text()
	return id, r.Err == nil
}

// RecordError reports a record that cannot be read.
type RecordError struct {
	Offset int64
	Err    error
}

func (e *RecordError) Error() string { return fmt.Sprintf("offset %d: %v", e.Offset, e.Err) }

// Unwrap returns the cause.
func (e *RecordError) Unwrap() error { return e.Err }

// Visit receives a record and its batch, which are valid during the call. The markers that
// end transactions are records too, of a control batch.
type Visit func(batch.Batch, *batch.Record) error

// Reader reads the records of a partition. The zero value is ready to use; it is not safe
// for concurrent use. It keeps no memory between calls.
type Reader struct {
	Records batch.Records // its Limit bounds the size of a decompressed batch
}

// Read reads the log once and calls visit for each record at the offset from or above. It
// returns the offset to continue at, which is from if nothing was there. After an error
// that offset is at or below the batch with the error.
//
// Errors: those of log.Log.Read; a *RecordError with the error of visit or of the batch.
func (r *Reader) Read(l *log.Log, from int64, o log.ReadOptions, visit Visit) (next int64, err error) {
	fetched, err := l.Read(from, o)
	if err != nil {
		return from, err
	}
	defer fetched.Close()
	defer r.Records.Close()
	next = from
	for b := range fetched.Batches() {
		if err := r.Batch(b, from, visit); err != nil {
			return next, err
		}
		next = max(next, b.NextOffset())
	}
	return next, nil
}

// Batch calls visit for each record of a batch at the offset from or above. The error is a
// *RecordError. The records stay in memory until Records.Close.
func (r *Reader) Batch(b batch.Batch, from int64, visit Visit) error {
	at := b.BaseOffset()
	for r.Records.Reset(b); r.Records.Next(); {
		record := r.Records.Record()
		if at = record.Offset + 1; record.Offset < from {
			continue
		}
		if err := visit(b, record); err != nil {
			return &RecordError{record.Offset, err}
		}
	}
	if err := r.Records.Err(); err != nil {
		return &RecordError{at, err}
	}
	return nil
}

// ReadAll calls visit for each record from an offset to the current log end, including
// those that are not flushed yet. Errors: those of Read, and that of ctx.
func (r *Reader) ReadAll(ctx context.Context, l *log.Log, from int64, visit Visit) error {
	for end := l.Frontiers().LogEnd; from < end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		next, err := r.Read(l, from, log.ReadOptions{Replica: true}, visit)
		if err != nil || next == from { // compaction left nothing up to the end
			return err
		}
		from = next
	}
	return nil
}
