// Package staterecord defines the records of __share_group_state, in which Kafka stores the progress
// of share groups. A snapshot has the whole state of a share partition, an update has a change, and a
// snapshot without a value deletes the state.
//
//	key        type:16 (0 snapshot, 1 update)  group:string  topic id:128  partition:32
//	snapshot   version:16  snapshot epoch:32  state epoch:32  leader epoch:32  start:64  created:64  written:64  ranges  tags
//	update     version:16  snapshot epoch:32  leader epoch:32  start:64  ranges  tags
//	range      first:64  last:64  state:8  delivery count:16  tags
//
// Numbers are big-endian and signed, and the group has an int16 length. The version is 0. Values have compact lengths
// and tags, and tag 0 is the int32 number of finished records from the start offset on. An update has only the ranges
// that have changed. The states are 0 for available, 2 for acknowledged, 3 for waiting for a dead letter, and 4 for
// archived. Where ranges overlap, the higher count wins, and then the higher state.
//
// Every value applies, even if its batch belongs to an aborted transaction. Keys and values are exactly Kafka's. What
// oncelog adds is in the headers of a record, which Kafka ignores; see Notes.
package staterecord

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/storage"
)

// Errors of records that a newer Kafka has written.
var (
	ErrUnknownType    = errors.New("unknown type of record")
	ErrUnknownVersion = errors.New("unknown version of the value")
)

// Type is the type of a record.
type Type int16

// The types of records.
const (
	TypeSnapshot Type = 0
	TypeUpdate   Type = 1
)

// String returns Kafka's name of the type.
func (t Type) String() string {
	switch t {
	case TypeSnapshot:
		return "ShareSnapshot"
	case TypeUpdate:
		return "ShareUpdate"
	}
	return "type " + strconv.Itoa(int(t))
}

// Key names a share partition: a partition of a topic as one share group sees it. It is comparable.
type Key struct {
	Group string
	Topic storage.TopicID
	Index int32
}

// String returns the text whose hash selects the partition of __share_group_state.
func (k Key) String() string {
	return k.Group + ":" + k.Topic.String() + ":" + strconv.Itoa(int(k.Index))
}

// GroupBytesMax is the length of the longest name of a group that a key can hold.
const GroupBytesMax = math.MaxInt16

// AppendKey appends the key of a record.
func AppendKey(dst []byte, t Type, k Key) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(t))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(k.Group)))
	dst = append(append(dst, k.Group...), k.Topic[:]...)
	return binary.BigEndian.AppendUint32(dst, uint32(k.Index))
}

// ReadKey decodes the key of a record. With ErrUnknownType it still returns the type.
func ReadKey(b []byte) (Type, Key, error) {
	r := wire.Reader{Rest: b}
	t := Type(r.Int16())
	if r.Err == nil && t != TypeSnapshot && t != TypeUpdate {
		return t, Key{}, fmt.Errorf("%w: %d", ErrUnknownType, t)
	}
	k := Key{Group: r.Text(), Topic: r.UUID(), Index: r.Int32()}
	return t, k, r.EndOf("key")
}

// State is the delivery state of a record, with Kafka's numbers.
type State int8

// The delivery states.
const (
	Available    State = 0
	Acquired     State = 1 // never stored
	Acknowledged State = 2
	Archiving    State = 3 // its dead letter has to be written
	Archived     State = 4
)

// Done reports whether nothing more happens to a record in this state.
func (s State) Done() bool { return s == Acknowledged || s == Archived }

// String returns the state as one word.
func (s State) String() string {
	if s < Available || s > Archived {
		return "state " + strconv.Itoa(int(s))
	}
	return [...]string{"available", "acquired", "acknowledged", "archiving", "archived"}[s]
}

// Range has consecutive offsets with the same state and delivery count. Kafka calls it a state batch.
type Range struct {
	First, Last int64
	State       State
	Count       int16
}

// rangeBytes is the size of an encoded Range.
const rangeBytes = 20

// Value is a snapshot or an update.
type Value struct {
	SnapshotEpoch int32
	StateEpoch    int32 // only in a snapshot
	LeaderEpoch   int32
	Start         int64 // −1: not set yet in a snapshot, and unchanged in an update
	Completed     int32 // acknowledged and archived records from Start on; −1: unknown
	CreateMs      int64 // only in a snapshot
	WriteMs       int64 // only in a snapshot
	Ranges        []Range
}

// AppendValue appends the value of a record.
func AppendValue(dst []byte, t Type, v *Value) []byte {
	be := binary.BigEndian
	dst = be.AppendUint32(be.AppendUint16(dst, 0), uint32(v.SnapshotEpoch))
	if t == TypeSnapshot {
		dst = be.AppendUint32(dst, uint32(v.StateEpoch))
	}
	dst = be.AppendUint64(be.AppendUint32(dst, uint32(v.LeaderEpoch)), uint64(v.Start))
	if t == TypeSnapshot {
		dst = be.AppendUint64(be.AppendUint64(dst, uint64(v.CreateMs)), uint64(v.WriteMs))
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.Ranges))+1)
	for _, r := range v.Ranges {
		dst = be.AppendUint64(be.AppendUint64(dst, uint64(r.First)), uint64(r.Last))
		dst = append(be.AppendUint16(append(dst, byte(r.State)), uint16(r.Count)), 0)
	}
	if v.Completed == -1 { // Kafka leaves out a tagged field that has its default
		return append(dst, 0)
	}
	return be.AppendUint32(append(dst, 1, 0, 4), uint32(v.Completed))
}

// ReadValue decodes the value of a record into v, and reuses the memory of v.Ranges.
func ReadValue(t Type, b []byte, v *Value) error {
	r := wire.Reader{Rest: b, Flexible: true}
	if version := r.Int16(); version != 0 {
		return fmt.Errorf("%w: %d", ErrUnknownVersion, version)
	}
	*v = Value{SnapshotEpoch: r.Int32(), Completed: -1, Ranges: v.Ranges[:0]}
	if t == TypeSnapshot {
		v.StateEpoch = r.Int32()
	}
	v.LeaderEpoch, v.Start = r.Int32(), r.Int64()
	if t == TypeSnapshot {
		v.CreateMs, v.WriteMs = r.Int64(), r.Int64()
	}
	for range r.Count(rangeBytes) {
		v.Ranges = append(v.Ranges, Range{First: r.Int64(), Last: r.Int64(), State: State(r.Int8()), Count: r.Int16()})
		r.Tags(nil)
	}
	r.Tags(func(number uint32, field *wire.Reader) {
		if number == 0 {
			v.Completed = field.Int32()
		}
	})
	if err := r.EndOf("value"); err != nil {
		return err
	}
	return v.check()
}

// OffsetMax is the largest offset that a record may name. It leaves room for sums of offsets and counts.
const OffsetMax = math.MaxInt64 - 1<<32

func (v *Value) check() error {
	if v.Start < -1 || v.Start > OffsetMax {
		return fmt.Errorf("the start offset is %d", v.Start)
	}
	for _, r := range v.Ranges {
		if r.First < 0 || r.Last < r.First || r.Last > OffsetMax || r.State < Available || r.State > Archived || r.Count < 0 {
			return fmt.Errorf("offsets %d to %d cannot be in %s with %d deliveries", r.First, r.Last, r.State, r.Count)
		}
	}
	return nil
}
