package staterecord

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// Queue is what the library's queues store beyond Kafka's state. Its header has this form:
//
//	header   open:8  length:uvarint  dead-letter topic  mark...
//	mark     offsets since the last mark:uvarint  further offsets:uvarint  flags:8  delay:uvarint
//	flags    bit 0: running  bit 1: alone  bits 2 and 3: crashes
//
// The field open is 1 while a queue uses the partition. A mark begins with the distance of its first offset from the
// offset after the previous mark, or from 0. Its delay is in ms from the timestamp of the record. A mark lasts until
// another mark, a snapshot or a higher range replaces it.
type Queue struct {
	// Open is set from the first use by a queue to its clean stop. A record without it ends all running marks.
	Open bool
	// DeadLetterTopic is where the letters go that are waiting, if a queue has named that topic.
	DeadLetterTopic string
	// Marks are ascending. They replace the earlier marks of their offsets, and so does a higher delivery count.
	Marks []Mark
}

// Mark describes records that are not finished.
type Mark struct {
	First, Last int64
	Running     bool  // a worker has them, so a crash counts as a delivery
	Alone       bool  // no other record has run next to them since their last delivery began
	Crashes     uint8 // deliveries in a row that a crash has ended; at most CrashesMax
	DelayMs     int64 // they are not delivered until this long after the timestamp of the record
}

// CrashesMax is the largest number of crashes that a Mark can hold.
const CrashesMax = 3

const (
	flagRunning = 1 << iota
	flagAlone
	crashesShift = iota
)

// delayMax is the longest time.Duration in ms, rounded up generously.
const delayMax = math.MaxInt64 / 100_000

func (q *Queue) isZero() bool { return !q.Open && q.DeadLetterTopic == "" && len(q.Marks) == 0 }

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func (q *Queue) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, flagIf(q.Open, 1)), uint64(len(q.DeadLetterTopic)))
	dst = append(dst, q.DeadLetterTopic...)
	next := int64(0)
	for _, m := range q.Marks {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(m.First-next)), uint64(m.Last-m.First))
		dst = append(dst, flagIf(m.Running, flagRunning)|flagIf(m.Alone, flagAlone)|m.Crashes<<crashesShift)
		dst, next = binary.AppendUvarint(dst, uint64(m.DelayMs)), m.Last+1
	}
	return dst
}

func readQueue(r *wire.Reader) (q Queue) {
	number := func(most int64) int64 {
		n, size := binary.Uvarint(r.Rest)
		if size <= 0 || most < 0 || n > uint64(most) {
			r.Fail(errors.New("a number is incomplete or too large"))
			return 0
		}
		r.Take(size)
		return int64(n)
	}
	q.Open = r.Int8()&1 != 0
	q.DeadLetterTopic = string(r.Take(int(number(math.MaxInt16))))
	for next := int64(0); len(r.Rest) > 0 && r.Err == nil; {
		m := Mark{First: next + number(OffsetMax-next)}
		m.Last = m.First + number(OffsetMax-m.First)
		flags := byte(r.Int8())
		m.Running, m.Alone, m.Crashes = flags&flagRunning != 0, flags&flagAlone != 0, flags>>crashesShift&CrashesMax
		m.DelayMs = number(delayMax)
		q.Marks, next = append(q.Marks, m), m.Last+1
	}
	return q
}
