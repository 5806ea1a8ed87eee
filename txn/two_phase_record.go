package txn

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wire"
)

// PreparedID identifies a prepared transaction. It has 32 hexadecimal digits, and "" means none. It is
// random, so it does not repeat even if the store returns to an earlier state.
type PreparedID string

// preparedIDBytes is the size of a PreparedID in a record.
const preparedIDBytes = 16

func newPreparedID(p batch.Producer) PreparedID {
	var id [preparedIDBytes]byte
	_, _ = rand.Read(id[:]) // it never fails
	return PreparedID(hex.EncodeToString(id[:]))
}

func (id PreparedID) valid() bool {
	return len(id) == 2*preparedIDBytes && strings.Trim(string(id), "0123456789abcdef") == ""
}

// twoPhase is the part of the record of an id that Kafka has no fields for. It exists from the first
// Prepare on, and does not change once it is logged.
type twoPhase struct {
	outcomes

	// The other fields are set while a transaction is prepared and not decided.
	prepared   PreparedID
	preparedMs int64
	timeoutMs  int32    // of the producer, because Transaction.TimeoutMs is noTimeout meanwhile
	extents    []extent // one for each of Transaction.Partitions
}

// outcomes has the last prepared transactions that were committed and aborted. Resolve needs the
// first one to recognize a repeated call, and the second one only for its error.
type outcomes struct{ committed, aborted outcome }

type outcome struct {
	id     PreparedID
	forced bool // by an operator
}

func (o *outcomes) of(commit bool) *outcome {
	if commit {
		return &o.committed
	}
	return &o.aborted
}

// Prepared returns the id of the transaction and the time at which it was prepared, if it waits for its
// outcome. Otherwise it returns "" and the zero time.
func (t *Transaction) Prepared() (PreparedID, time.Time) {
	if !t.inDoubt() {
		return "", time.Time{}
	}
	return t.twoPhase.prepared, time.UnixMilli(t.twoPhase.preparedMs)
}

// LastCommitted returns the id of the last prepared transaction that was committed, or "".
func (t *Transaction) LastCommitted() PreparedID { return t.outcomes().committed.id }

// inDoubt reports whether the transaction is prepared and not decided. Its state is Ongoing then.
func (t *Transaction) inDoubt() bool { return t.twoPhase != nil && t.twoPhase.prepared != "" }

func (t *Transaction) outcomes() outcomes {
	if t.twoPhase == nil {
		return outcomes{}
	}
	return t.twoPhase.outcomes
}

// The flags of the tagged field. Each of the first three says that its part follows:
//
//	flags      int8
//	committed  id 16 B
//	aborted    id 16 B
//	prepared   id 16 B | time int64 | timeout int32 | for each partition: topic uint32 | first int64 | last int64
//
// The flags 1, 2 and 4 select these parts, and readers ignore any bytes after them. The flags 8 and 16 mean that an
// operator forced the last commit and the last abort.
//
// The ids are those of the last prepared transaction that was committed, of the last one that was aborted, and of the
// one that waits for its outcome. A PreparedID is these bytes in hexadecimal. The time is when the transaction was
// prepared. The timeout is the producer's own, which applies again from the decision on. The partitions are ordered by
// topic and index. Each has the first four bytes of the topic id, and the transaction's first and last offset. A first
// offset of −1 means no records, and a last offset of −1 means unknown.
//
// A prepared transaction has the state Ongoing and the timeout 2³¹ − 1, as in Kafka. A producer that takes it over gets
// a new producer id in tag 1, and the epoch 0 in tag 3. The record uses Kafka's fields where they exist, because a new
// state would make the log unreadable for Kafka.
const (
	flagCommitted = 1 << iota
	flagAborted
	flagPrepared
	flagCommitForced
	flagAbortForced
)

const (
	preparedBytes = preparedIDBytes + 8 + 4
	extentBytes   = 4 + 8 + 8
)

// appendField appends the size and the value of the tagged field.
func (p *twoPhase) appendField(dst []byte) []byte {
	flags, size := byte(0), 1
	add := func(has bool, flag byte, bytes int) {
		if has {
			flags, size = flags|flag, size+bytes
		}
	}
	add(p.committed.id != "", flagCommitted, preparedIDBytes)
	add(p.aborted.id != "", flagAborted, preparedIDBytes)
	add(p.prepared != "", flagPrepared, preparedBytes+extentBytes*len(p.extents))
	add(p.committed.forced, flagCommitForced, 0)
	add(p.aborted.forced, flagAbortForced, 0)
	dst = append(binary.AppendUvarint(dst, uint64(size)), flags)
	for _, id := range [...]PreparedID{p.committed.id, p.aborted.id, p.prepared} {
		dst, _ = hex.AppendDecode(dst, []byte(id)) // only newPreparedID and readTwoPhase make these ids
	}
	if p.prepared == "" {
		return dst
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.preparedMs))
	dst = binary.BigEndian.AppendUint32(dst, uint32(p.timeoutMs))
	for _, e := range p.extents {
		dst = binary.BigEndian.AppendUint32(dst, e.topic)
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.first))
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.last))
	}
	return dst
}

var errPreparedState = errors.New("a transaction that is not ongoing is prepared")

// readTwoPhase decodes the tagged field of t, whose other fields are read. It ignores what a later
// release may append.
func readTwoPhase(r *wire.Reader, t *Transaction) *twoPhase {
	flags := r.Int8()
	id := func(flag int8) PreparedID {
		if flags&flag == 0 {
			return ""
		}
		return PreparedID(hex.EncodeToString(r.Take(preparedIDBytes)))
	}
	p := &twoPhase{}
	p.committed = outcome{id(flagCommitted), flags&flagCommitForced != 0}
	p.aborted = outcome{id(flagAborted), flags&flagAbortForced != 0}
	if p.prepared = id(flagPrepared); p.prepared == "" {
		return p
	}
	if t.State != Ongoing {
		r.Fail(errPreparedState)
	}
	p.preparedMs, p.timeoutMs = r.Int64(), r.Int32()
	for range t.Partitions {
		p.extents = append(p.extents, extent{uint32(r.Int32()), r.Int64(), r.Int64()})
	}
	return p
}
