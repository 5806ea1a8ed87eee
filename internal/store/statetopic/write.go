package statetopic

import (
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Writer builds a batch of records in memory that it reuses: Reset, Add, Finish.
type Writer struct {
	batch.Builder
	Key, Value []byte // memory for the record that is added next

	batch []byte
}

var writers = sync.Pool{New: func() any { return new(Writer) }}

// NewWriter returns a writer, to be released after use.
func NewWriter() *Writer { return writers.Get().(*Writer) }

// Release ends the use of the writer and of its batch.
func (w *Writer) Release() { writers.Put(w) }

// Reset begins a batch.
func (w *Writer) Reset(o batch.BuilderOptions) { w.Builder.Reset(w.batch[:0], o) }

// Finish returns the batch. It is valid until Reset or Release.
func (w *Writer) Finish() (batch.Batch, error) {
	b, err := w.Builder.Finish()
	if err == nil {
		w.batch = b
	}
	return b, err
}

// BatchBytes returns the size at which a batch that changes many keys is to be finished. A
// larger one would be flushed by itself while all other appends wait.
func BatchBytes(l *log.Log) int { return min(192<<10, l.Config().BatchMost()/2) }
