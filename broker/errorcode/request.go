package errorcode

// Request identifies a kind of request of Kafka's protocol.
type Request struct {
	Key     int16 // the API key, such as 0 for Produce
	Version int16
}

// The keys of the APIs whose codes For replaces.
const (
	keyProduce            = 0
	keyFetch              = 1
	keyInitProducerID     = 22
	keyAddPartitionsToTxn = 24
	keyAddOffsetsToTxn    = 25
	keyEndTxn             = 26
)

// The first versions in which clients expect a code.
const (
	produceStorageError = 4
	produceAbortable    = 11
	produceConcurrent   = 12
	fetchStorageError   = 6
)

// coordinatorVersions has the first versions in which the clients of an API know ProducerFenced and
// TransactionAbortable. Clients send AddPartitionsToTxn up to version 3 only, and abort after a code that they do
// not know.
var coordinatorVersions = map[int16]struct{ fenced, abortable int16 }{
	keyInitProducerID:     {4, 5},
	keyAddPartitionsToTxn: {2, 0},
	keyAddOffsetsToTxn:    {2, 4},
	keyEndTxn:             {2, 4},
}

// For returns the code to send instead of c in the response to a request. A client gives up after a code that it
// does not expect, so For replaces such a code with one after which the client retries, aborts or stops as it should.
//
// For knows Produce, Fetch, InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn. It returns c for all
// other requests.
func For(r Request, c Code) Code {
	switch r.Key {
	case keyProduce:
		return r.produceCode(c)
	case keyFetch:
		return r.fetchCode(c)
	case keyInitProducerID, keyAddPartitionsToTxn, keyAddOffsetsToTxn, keyEndTxn:
		return r.coordinatorCode(c)
	}
	return c
}

// produceCode gives even an error of the coordinator the code of an error of the partition, as Kafka does.
func (r Request) produceCode(c Code) Code {
	switch {
	case c == StorageError && r.Version < produceStorageError:
		return NotLeaderOrFollower
	case c == CoordinatorNotAvailable, c == ConcurrentTransactions && r.Version < produceConcurrent:
		return NotEnoughReplicas // All producers repeat the batch after this code.
	case c == TransactionAbortable && r.Version < produceAbortable:
		return InvalidTxnState
	}
	return Older(c)
}

func (r Request) fetchCode(c Code) Code {
	if c == RequestTimedOut || c == CoordinatorNotAvailable {
		c = StorageError // The Java consumer fails after either of those codes.
	}
	if c == StorageError && r.Version < fetchStorageError {
		return NotLeaderOrFollower
	}
	return c
}

func (r Request) coordinatorCode(c Code) Code {
	switch {
	case c == StorageError, c == RequestTimedOut: // These two are fatal for some producers.
		return CoordinatorNotAvailable
	case c == ProducerFenced && r.Version < coordinatorVersions[r.Key].fenced:
		return InvalidProducerEpoch
	case c == TransactionAbortable && r.Version < coordinatorVersions[r.Key].abortable:
		return InvalidTxnState
	}
	return c
}
