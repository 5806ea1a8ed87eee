package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// SendAndWait sends records to a topic, and returns nil once all of them are visible and have their
// durability level. It neither waits for the records of other goroutines nor returns their errors. Concurrent calls share
// their flushes.
//
// It returns an Ack for each message, whose Wait then gives the offset at once. The records are not
// stored atomically, so after an error, Wait of each Ack says what has become of its record. If
// Send refuses a record, the later ones are not sent, and their Acks return ErrNotSent.
//
// It returns the errors of Send and of Ack.Wait. Repeat the call only after an error of ClassRetriable,
// which means that no record was sent. After ErrOutcomeUnknown, call Wait of the Acks instead.
func (p *Producer) SendAndWait(ctx context.Context, topic string, messages ...Message) ([]Ack, error) {
	acks := make([]Ack, len(messages))
	var refusal error
	n := 0
	for ; n < len(messages); n++ {
		acks[n], refusal = p.Send(ctx, topic, messages[n])
		if refusal != nil {
			break
		}
	}
	for _, a := range acks[:n] { // All batches are appended first, so that one flush serves them.
		_ = a.sent.append(ctx) // Wait tries again, and returns the error.
	}
	var loss, unknown error
	for _, a := range acks[:n] {
		if _, err := a.Wait(ctx); errors.Is(err, ErrOutcomeUnknown) {
			unknown = cmp.Or(unknown, err)
		} else {
			loss = cmp.Or(loss, err)
		}
	}
	if refusal != nil && n > 0 {
		refusal = fmt.Errorf("%w: record %d of %d: %w", errPartlySent, n+1, len(messages), refusal)
	}
	return acks, errors.Join(refusal, loss, unknown)
}
