package batch

import (
	"errors"
	"fmt"
	"slices"
)

// RecordErrorsMax is the largest number of bad records that an error lists.
const RecordErrorsMax = 1000

// RecordsError lists the bad records of a batch that has several. errors.Is matches the
// reason of each. errors.AsType[*RecordError] returns the first record with a bad
// timestamp, which determines Kafka's error code, or the first record if no timestamp is
// bad.
type RecordsError struct {
	Records []*RecordError // in order of Index, each once, at most RecordErrorsMax
	Count   int            // the number of bad records, including those that are not listed
}

func (e *RecordsError) Error() string {
	return fmt.Sprintf("%v; %d records of the batch are bad", e.Unwrap()[0], e.Count)
}

// Unwrap returns the errors of the records, those of timestamps first.
func (e *RecordsError) Unwrap() []error {
	var times, others []error
	for _, one := range e.Records {
		if one.Err == ErrInvalidTimestamp {
			times = append(times, one)
		} else {
			others = append(others, one)
		}
	}
	return append(times, others...)
}

// BadRecords returns the bad records that an error of Validate or of an append lists, at
// most RecordErrorsMax. It returns nil if the error is not about records. The error's message includes the total
// number of bad records.
func BadRecords(err error) []*RecordError {
	if many, ok := errors.AsType[*RecordsError](err); ok {
		return slices.Clone(many.Records)
	}
	if one, ok := errors.AsType[*RecordError](err); ok {
		return []*RecordError{one}
	}
	return nil
}

// badRecords collects the bad records of one batch.
type badRecords struct {
	list  []*RecordError
	count int
	last  int // index of the last one
}

// add records that a record breaks a rule. Only the first broken rule of a record is
// kept.
func (b *badRecords) add(index, pos int, err error, reason string, value ...int64) {
	if b.count > 0 && b.last == index {
		return
	}
	b.count, b.last = b.count+1, index
	if len(b.list) == RecordErrorsMax {
		return
	}
	for _, v := range value {
		reason = fmt.Sprintf(reason, v)
	}
	b.list = append(b.list, &RecordError{Index: index, Pos: pos, Reason: reason, Err: err})
}

func (b *badRecords) err() error {
	if b.count == 1 {
		return b.list[0]
	}
	return &RecordsError{Records: b.list, Count: b.count}
}
