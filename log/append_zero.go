package log

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// The zero value of batch.BuilderOptions makes the first batch of producer 0. A program that has
// forgotten batch.Plain sends every batch with that header, so all but the first look like duplicates.
//
// The header can be neither refused nor treated as plain, because 0 is the first producer id that
// Kafka and a store assign, and that producer's retries must be recognized. The log therefore compares
// the records of such a duplicate with the stored ones. It ignores their timestamps, because a
// producer may build its batch again for a retry.

const zeroOptionsAdvice = "producer 0 with sequence 0 is the zero value of batch.BuilderOptions; " +
	"start from batch.Plain for a batch without a producer"

// hasZeroOptions reports whether the batch may have been built without setting a producer.
func (r *request) hasZeroOptions() bool {
	h := &r.header
	return h.Producer.ID == 0 && h.Producer.Epoch == 0 && h.BaseSequence == 0 && h.LeaderEpoch == 0 && !h.IsTransactional() && !r.isMarker
}

// explainZeroOptions adds the likely cause to the error of a batch that conflicts with producer 0.
func (r *request) explainZeroOptions(err error) error {
	conflicts := errors.Is(err, producerstate.ErrOutOfOrderSequence) || errors.Is(err, producerstate.ErrDuplicateSequence) ||
		errors.Is(err, producerstate.ErrInvalidProducerEpoch) || errors.Is(err, producerstate.ErrInvalidTxnState)
	if conflicts && r.hasZeroOptions() {
		return fmt.Errorf("%w (%s)", err, zeroOptionsAdvice)
	}
	return err
}

// confirmDuplicate returns an error and clears *a unless the batch at *a has the same records as b, or as
// d if that is not nil.
func (l *Log) confirmDuplicate(a *Appended, b batch.Batch, d *batch.Draft) (err error) {
	if d != nil {
		b, err = d.Build(nil)
	}
	if err == nil {
		err = l.compareStored(a.BaseOffset, b)
	}
	if err != nil {
		*a = Appended{}
	}
	return err
}

// compareStored returns an error unless the batch at an offset has the same records as b.
func (l *Log) compareStored(offset int64, b batch.Batch) error {
	f, err := l.Read(offset, ReadOptions{Replica: true, BytesMax: -1})
	if err != nil && !errors.Is(err, ErrOffsetOutOfRange) && !errors.Is(err, ErrRemote) {
		return fmt.Errorf("compare a duplicate with the batch at offset %d: %w", offset, err)
	}
	defer f.Close()
	stored, err := batch.Parse(f.Bytes())
	if err != nil || stored.BaseOffset() != offset || stored.RecordCount() != b.RecordCount() {
		return fmt.Errorf("%w: the batch at offset %d of %s had the same sequence, and is no longer there (%s)",
			producerstate.ErrDuplicateSequence, offset, l.o.name(), zeroOptionsAdvice)
	}
	if !haveSameRecords(stored, b) {
		return fmt.Errorf("%w: the batch was not stored, because the one at offset %d of %s has the same sequence and other records: %s",
			batch.ErrInvalidRecord, offset, l.o.name(), zeroOptionsAdvice)
	}
	return nil
}

// haveSameRecords reports whether two batches with equal record counts have the same keys, values and headers.
func haveSameRecords(a, b batch.Batch) bool {
	var first, second batch.Records
	defer first.Close()
	defer second.Close()
	first.Reset(a)
	second.Reset(b)
	for first.Next() && second.Next() {
		x, y := first.Record(), second.Record()
		if !isSameField(x.Key, y.Key) || !isSameField(x.Value, y.Value) {
			return false
		}
		if !slices.EqualFunc(x.Headers.Append(nil), y.Headers.Append(nil), isSameHeader) {
			return false
		}
	}
	return first.Err() == nil && second.Err() == nil
}

// isSameField compares keys or values, of which null differs from empty.
func isSameField(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

func isSameHeader(a, b batch.RecordHeader) bool {
	return a.Key == b.Key && isSameField(a.Value, b.Value)
}
