package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// This file has the records of __transaction_state, in both versions that Kafka's brokers write. Numbers are big-endian
// and signed, and times are in ms since 1970.
//
// __transaction_state has one uncompressed record for each change, and the newest record of a key holds the complete
// state of a transactional id. An id belongs to partition abs(h) mod n, where h is Java's String.hashCode, with −2³¹
// counted as 0, and n is the topic's partition count.
//
// The key is an int16 version 0, an int16 length and the transactional id. A null value means that the id is forgotten.
// Version 1 of the value has these fields:
//
//	Field        Type           Meaning
//	version      int16          1
//	producer id  int64
//	epoch        int16          For a decision under protocol version 2, the raised epoch that its markers have.
//	timeout      int32          In milliseconds.
//	state        int8           0 Empty, 1 Ongoing, 2 PrepareCommit, 3 PrepareAbort, 4 CompleteCommit, 5
//	                            CompleteAbort. 6 Dead and 7 PrepareEpochFence are never written.
//	partitions   compact array  Each element has a compact string topic, a compact array of int32, and tags. It is
//	                            null in Empty, and empty in the Complete states.
//	last update  int64          A time.
//	start        int64          A time, or −1 before the first transaction.
//	tags                        An unsigned varint count, then the number, size and value of each tag.
//
// A compact array or string starts with its length plus 1 as an unsigned varint, where 0 means null. Version 0, which
// Kafka 3.x and transaction.version=0 write, has no tags, and uses int16 string lengths and int32 array lengths.
//
//	  Tag  Type   Default  Meaning
//	    0  int64       −1  The producer id before this change.
//	    1  int64       −1  The next producer id, when the epochs are used up.
//	    2  int16        0  2 if the client uses transaction protocol version 2.
//	    3  int16       −1  The epoch of a client that took over a prepared transaction (KIP-939). Its producer id
//	                       is in tag 1.
//	10000  int16           The epoch before the one that this client last requested, if the other fields do not
//	                       imply it.
//	10001                  The state of two-phase commit, from the first prepared transaction of the id on; see
//	                       two_phase_record.go.
//	10002  empty           WriteTxnMarkers has aborted a part of the ongoing transaction, so it cannot commit.
//
// Only oncelog writes the tags from 10000 on. firsts.go describes the one header that a record can have.
//
// oncelog writes the version of the newest record that it finds, so that the Kafka release that wrote the log can still
// read it. A topic that oncelog created gets version 1, and an empty topic from Kafka gets version 0. Tags 10001 and
// 10002 always require version 1, which Kafka reads since 3.5. With version 0, a retry after a crash may be refused, as
// in Kafka. Records with unknown versions are skipped with an event, and unknown tags below 10000 are preserved.

const (
	keyVersion   = 0
	valueVersion = 1
)

// Tagged fields of a value.
const (
	tagPrevID        = 0
	tagNextID        = 1
	tagClientVersion = 2
	tagNextEpoch     = 3 // since 4.1
	// tagLastEpoch does not exist in Kafka, which skips unknown tags. After a restart it
	// distinguishes a repeated initialisation from a request of a fenced producer.
	tagLastEpoch = 10_000
	tagTwoPhase  = 10_001 // does not exist in Kafka either; see twoPhase
	tagCut       = 10_002 // an empty field for Transaction.isCut, which Kafka does not have
)

// errVersion: the record has an unknown version and is skipped. Such records remain after
// an upgrade that was rolled back.
var errVersion = errors.New("unknown version")

// PartitionOf returns the partition in which Kafka stores the state of an id, if the topic has n partitions. It
// applies to the transactional ids in __transaction_state, and to the groups in __consumer_offsets.
func PartitionOf(id string, n int) int { return statetopic.PartitionOf(id, n) }

// AppendKey appends to dst the key that the records of a transactional id have in the transaction log, and
// returns the result.
func AppendKey(dst []byte, id string) []byte {
	return statetopic.AppendKey(dst, keyVersion, id)
}

// ReadKey decodes the key of a record of the transaction log, and returns its transactional id.
func ReadKey(b []byte) (id string, err error) {
	r := wire.Reader{Rest: b}
	if v := r.Int16(); r.Err == nil && v != keyVersion {
		return "", fmt.Errorf("key: %w: %d", errVersion, v)
	}
	id = string(r.Bytes())
	return id, r.EndOf("key")
}

// AppendValue appends to dst the value of the record for t, and returns the result. It writes version 0 of the
// format if t.V0 is set, and version 1 otherwise.
func AppendValue(dst []byte, t *Transaction) []byte {
	version := uint16(valueVersion)
	if t.V0 {
		version = 0
	}
	dst = binary.BigEndian.AppendUint16(dst, version)
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.Producer.ID))
	dst = binary.BigEndian.AppendUint16(dst, uint16(t.Producer.Epoch))
	dst = binary.BigEndian.AppendUint32(dst, uint32(t.TimeoutMs))
	dst = append(dst, byte(t.State))
	dst = appendPartitions(dst, t)
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.UpdatedMs))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.StartMs))
	if t.V0 {
		return dst
	}
	return appendTags(dst, t)
}

// appendPartitions appends the sorted partitions, grouped by topic, or null if there is
// no transaction.
func appendPartitions(dst []byte, t *Transaction) []byte {
	if t.State == Empty {
		return appendCount(dst, -1, t.V0)
	}
	if len(t.Partitions) == 0 {
		return appendCount(dst, 0, t.V0)
	}
	topics := 0
	for rest := t.Partitions; len(rest) > 0; rest = rest[inFirstTopic(rest):] {
		topics++
	}
	dst = appendCount(dst, topics, t.V0)
	for rest := t.Partitions; len(rest) > 0; topics-- {
		n := len(rest)
		if topics > 1 {
			n = inFirstTopic(rest)
		}
		if t.V0 {
			dst = binary.BigEndian.AppendUint16(dst, uint16(len(rest[0].Topic)))
		} else {
			dst = appendCount(dst, len(rest[0].Topic), false)
		}
		dst = append(dst, rest[0].Topic...)
		dst = appendCount(dst, n, t.V0)
		for _, p := range rest[:n] {
			dst = binary.BigEndian.AppendUint32(dst, uint32(p.Index))
		}
		if !t.V0 {
			dst = append(dst, 0) // tags of the topic
		}
		rest = rest[n:]
	}
	return dst
}

// inFirstTopic returns how many partitions at the start of a list have the same topic. The list is not empty.
func inFirstTopic(list []topic.Partition) int {
	first := list[0].Topic
	for n := 1; n < len(list); n++ {
		if list[n].Topic != first {
			return n
		}
	}
	return len(list)
}

// appendCount appends the length of an array. -1 means null.
func appendCount(dst []byte, n int, v0 bool) []byte {
	if v0 {
		return binary.BigEndian.AppendUint32(dst, uint32(n))
	}
	return binary.AppendUvarint(dst, uint64(n+1))
}

// appendTags appends the tagged fields that differ from their defaults.
func appendTags(dst []byte, t *Transaction) []byte {
	start := len(dst)
	dst = append(dst, 0) // the count
	count := t.more.count
	if t.PrevID != -1 {
		dst = appendTag64(dst, tagPrevID, t.PrevID)
		count++
	}
	if t.NextID != -1 {
		dst = appendTag64(dst, tagNextID, t.NextID)
		count++
	}
	if t.ClientVersion != 0 {
		dst = appendTag16(dst, tagClientVersion, t.ClientVersion)
		count++
	}
	if t.NextEpoch != -1 {
		dst = appendTag16(dst, tagNextEpoch, t.NextEpoch)
		count++
	}
	if t.more.count > 0 {
		dst = append(dst, t.more.fields...)
	}
	if t.LastEpoch != t.usualLastEpoch() {
		dst = appendTag16(dst, tagLastEpoch, t.LastEpoch)
		count++
	}
	if t.twoPhase != nil {
		dst = t.twoPhase.appendField(binary.AppendUvarint(dst, tagTwoPhase))
		count++
	}
	if t.isCut {
		dst = append(binary.AppendUvarint(dst, tagCut), 0)
		count++
	}
	if count > math.MaxInt8 { // It needs more than its one byte.
		return slices.Replace(dst, start, start+1, binary.AppendUvarint(nil, uint64(count))...)
	}
	dst[start] = byte(count)
	return dst
}

func appendTag64(dst []byte, number uint64, value int64) []byte {
	dst = binary.AppendUvarint(dst, number)
	return binary.BigEndian.AppendUint64(append(dst, 8), uint64(value))
}

func appendTag16(dst []byte, number uint64, value int16) []byte {
	dst = binary.AppendUvarint(dst, number)
	return append(dst, 2, byte(value>>8), byte(value))
}

// moreTags has the encoded tagged fields of a newer Kafka.
type moreTags struct {
	count  int
	fields string
}

// add adds a field if its number is in Kafka's range.
func (m *moreTags) add(number uint64, field []byte) {
	if number < tagLastEpoch {
		b := binary.AppendUvarint([]byte(m.fields), number)
		b = binary.AppendUvarint(b, uint64(len(field)))
		m.count, m.fields = m.count+1, string(append(b, field...))
	}
}

// usualLastEpoch returns the LastEpoch of a record without that field.
func (t *Transaction) usualLastEpoch() int16 {
	if t.ClientVersion == 2 && (t.State.decided() || t.State == CompleteCommit || t.State == CompleteAbort) && t.Producer.Epoch > 0 {
		return t.Producer.Epoch - 1
	}
	return -1
}

// ReadValue decodes the value of a record of the transaction log, in any version that Kafka writes.
func ReadValue(b []byte) (Transaction, error) {
	r := wire.Reader{Rest: b}
	version := r.Int16()
	if r.Err == nil && (version < 0 || version > valueVersion) {
		return Transaction{}, fmt.Errorf("value: %w: %d", errVersion, version)
	}
	t := Transaction{PrevID: -1, NextID: -1, NextEpoch: -1, V0: version == 0}
	t.Producer.ID, t.Producer.Epoch = r.Int64(), r.Int16()
	t.TimeoutMs, t.State = r.Int32(), State(r.Int8())
	if r.Err == nil && !t.State.logged() {
		return Transaction{}, fmt.Errorf("value: state %d", t.State)
	}
	r.Flexible = version > 0
	readPartitions(&r, &t)
	t.UpdatedMs, t.StartMs = r.Int64(), r.Int64()
	last := int64(math.MinInt64)
	if r.Flexible {
		r.Tags(func(number uint32, field *wire.Reader) {
			switch number {
			case tagPrevID:
				t.PrevID = field.Int64()
			case tagNextID:
				t.NextID = field.Int64()
			case tagClientVersion:
				t.ClientVersion = field.Int16()
			case tagNextEpoch:
				t.NextEpoch = field.Int16()
			case tagLastEpoch:
				last = int64(field.Int16())
			case tagTwoPhase:
				t.twoPhase = readTwoPhase(field, &t)
			case tagCut:
				t.isCut = true
			default:
				t.more.add(uint64(number), field.Rest)
			}
		})
	}
	if err := r.EndOf("value"); err != nil {
		return Transaction{}, err
	}
	t.LastEpoch = t.usualLastEpoch()
	if last != math.MinInt64 {
		t.LastEpoch = int16(last)
	}
	return t, nil
}

// readPartitions decodes the partitions of a transaction.
func readPartitions(r *wire.Reader, t *Transaction) {
	const topicBytesMin, indexBytes = 3, 4
	for range max(r.Count(topicBytesMin), 0) {
		name := r.Text()
		for range max(r.Count(indexBytes), 0) {
			t.Partitions = append(t.Partitions, topic.Partition{Topic: name, Index: r.Int32()})
		}
		if r.Flexible {
			r.Tags(nil)
		}
		if r.Err != nil {
			t.Partitions = nil
			return
		}
	}
	slices.SortFunc(t.Partitions, topic.Partition.Compare)
	t.Partitions = slices.Compact(t.Partitions)
}
