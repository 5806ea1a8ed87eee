package oncelog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Output takes the records that a handler of RunPipeline sends for one input record. It is valid until the handler
// returns, and is safe for concurrent use until then.
type Output struct{ outlet *outlet }

// Send adds a record to the pipeline's transaction. It copies the message, and chooses the partition as Producer.Send
// does. A message without a timestamp gets the present time, which may be a few milliseconds old.
//
// Send waits while the disk is full. Its errors are those of Txn.Send, and each of them ends the pipeline, even if the
// handler ignores it. So does a call after the handler has returned. A worker uses its Outputs again in turn, so such a
// call goes unnoticed if it happens to come during the handler of the 1,024th next record, or a multiple of that.
func (o *Output) Send(topic string, m Message) error {
	if o == nil || o.outlet == nil {
		return errNoOutput
	}
	return o.outlet.send(o, topic, &m)
}

var (
	errNoOutput    = errors.New("oncelog: this Output is not from RunPipeline; to test a handler, run it on a store with NewMemFS")
	errOutputEnded = fmt.Errorf("%w: an Output was used after its handler had returned; send before the handler returns", ErrTxnEnded)
)

// outputsPerWorker is how many Outputs a worker uses in turn. An Output for each record would need an allocation.
const outputsPerWorker = 1024

// outlet is what the Outputs of one worker share. Only the outlet adds records to its producer, which has no linger
// timer. So one lock replaces the producer's gate and the locks of its accumulators for a record that fits its batch.
type outlet struct {
	pipeline *pipeline
	producer *Producer
	isLate   atomic.Bool // the transaction is older than pipelineInterval

	mu       sync.Mutex // guards the rest; the worker may read current without it
	current  *Output    // of the handler that runs, or of the next one
	turn     uint       // its index in outputs, modulo their number
	txn      *Txn       // nil while the worker commits or waits
	isClosed bool
	hasSent  bool  // Send was called for the current record
	refusal  error // its first error
	now      int64 // for records without a timestamp; 0: read the clock

	outputs [outputsPerWorker]Output
}

func (o *outlet) init(p *pipeline, producer *Producer) {
	o.pipeline = p
	o.producer = producer
	for i := range o.outputs {
		o.outputs[i].outlet = o
	}
	o.current = &o.outputs[0]
}

// use makes the records go into a transaction, or refuses them if that is nil.
func (o *outlet) use(t *Txn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.txn = t
	o.now = 0
	o.isLate.Store(false)
}

// expireTime makes the next record read the clock.
func (o *outlet) expireTime() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.now = 0
}

// endRecord invalidates the current Output. It returns whether that was used, and its first error.
func (o *outlet) endRecord() (hasSent bool, refusal error) {
	o.mu.Lock()
	hasSent, refusal = o.hasSent, o.refusal
	o.hasSent = false
	o.turn++
	o.current = &o.outputs[o.turn%outputsPerWorker]
	o.mu.Unlock()
	return hasSent, refusal
}

// close refuses further records, and aborts the transaction. A handler may still be running.
func (o *outlet) close(ctx context.Context) error {
	err := wait.Lock(ctx, &o.mu)
	if err == nil {
		o.isClosed = true
		o.mu.Unlock()
		err = o.producer.Close(ctx)
	}
	if err != nil {
		return fmt.Errorf("abort the transaction of %q: %w", o.producer.o.TransactionalID, err)
	}
	return nil
}

func (o *outlet) send(from *Output, topic string, m *Message) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if from != o.current || o.txn == nil {
		o.pipeline.stop(errOutputEnded)
		return errOutputEnded
	}
	o.hasSent = true
	if o.isClosed {
		return fmt.Errorf("the pipeline has stopped: %w", context.Cause(o.pipeline.working))
	}
	l, err := o.producer.accumulator(topic, nil, m)
	if err != nil {
		return o.refuse(topic, err)
	}
	if o.now == 0 || o.isLate.Load() {
		o.now = l.now()
	}
	if l.addIfPlain(o.now, m) {
		return nil
	}
	return o.sendSlowly(l.TopicPartition, m)
}

// sendSlowly takes the path of Txn.Send, which opens and appends batches and checks unusual records.
func (o *outlet) sendSlowly(tp TopicPartition, m *Message) error {
	o.now = 0 // Later records must not get an earlier time.
	ctx := o.pipeline.working
	err := o.pipeline.patiently(ctx, func() error {
		_, err := o.producer.send(ctx, o.txn, "", &tp, m)
		return err
	})
	if err != nil {
		return o.refuse(tp.Topic, err)
	}
	return nil
}

// refuse records the error of a Send, so that it prevents the commit.
func (o *outlet) refuse(topic string, err error) error {
	err = fmt.Errorf("send to topic %q: %w", topic, err)
	if o.refusal == nil {
		o.refusal = err
	}
	return err
}
