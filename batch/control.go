package batch

import (
	"encoding/binary"
	"fmt"
)

// ControlType is the type of a control record. Readers skip types that they do not know.
type ControlType int16

const (
	ControlAbort        ControlType = iota // aborts a transaction: readers skip its records
	ControlCommit                          // commits a transaction: its records are valid
	ControlLeaderChange                    // this and all below occur only in the log of Kafka's controllers
	ControlSnapshotHeader
	ControlSnapshotFooter
	ControlKRaftVersion
	ControlKRaftVoters
)

var controlNames = [...]string{
	"ABORT", "COMMIT", "LEADER_CHANGE", "SNAPSHOT_HEADER", "SNAPSHOT_FOOTER", "KRAFT_VERSION", "KRAFT_VOTERS",
}

// String returns Kafka's name of the type, or UNKNOWN with the number.
func (t ControlType) String() string {
	if t >= 0 && int(t) < len(controlNames) {
		return controlNames[t]
	}
	return fmt.Sprintf("UNKNOWN(%d)", int16(t))
}

// Sizes of a marker. Of a longer key or value only these bytes are read: later versions
// only add fields.
//
// A marker is a control batch with one record. Its key has an int16 version and an int16 ControlType, and its value has
// an int16 version and an int32 coordinator epoch. Control records of other types than abort and commit are skipped.
// oncelog writes markers of 78 bytes, with sequence −1 and no headers. A marker has the epoch of its transaction's
// batches, or one more with transaction protocol version 2.
const (
	controlKeySize  = 4 // version, type
	markerValueSize = 6 // version, coordinator epoch
	markerSize      = HeaderSize + 17
)

// Marker is the control record that ends a transaction in one partition.
type Marker struct {
	Producer         Producer
	Commit           bool // false: abort
	CoordinatorEpoch int32
	Timestamp        int64 // ms: the coordinator's clock, or the log's if the topic has LogAppendTime
}

// ReadControl decodes the key of a control record. It returns a wrapped ErrInvalidRecord
// for a key that is too short or has a negative version. It accepts unknown types.
func ReadControl(key []byte) (version int16, t ControlType, err error) {
	if len(key) < controlKeySize {
		return 0, 0, fmt.Errorf("control key of %d bytes: %w", len(key), ErrInvalidRecord)
	}
	version = int16(binary.BigEndian.Uint16(key))
	if version < 0 {
		return 0, 0, fmt.Errorf("control key of version %d: %w", version, ErrInvalidRecord)
	}
	return version, ControlType(binary.BigEndian.Uint16(key[2:])), nil
}

// ReadMarker returns the marker in b, which must come from Parse. ok is false if b has
// none: it holds data, a control record of another type, or no record because compaction
// removed it. ReadMarker returns ErrInvalidRecord for an invalid record, and the errors of Decompress.
func ReadMarker(b Batch) (m Marker, ok bool, err error) {
	if !b.IsControl() || b.RecordCount() == 0 {
		return Marker{}, false, nil
	}
	var records Records
	defer records.Close()
	records.Reset(b)
	if !records.Next() {
		return Marker{}, false, records.Err()
	}
	r := records.Record()
	_, t, err := ReadControl(r.Key)
	if err != nil {
		return Marker{}, false, err
	}
	if t != ControlAbort && t != ControlCommit {
		return Marker{}, false, nil
	}
	if len(r.Value) < markerValueSize {
		return Marker{}, false, fmt.Errorf("marker of %d bytes: %w", len(r.Value), ErrInvalidRecord)
	}
	if version := int16(binary.BigEndian.Uint16(r.Value)); version < 0 {
		return Marker{}, false, fmt.Errorf("marker of version %d: %w", version, ErrInvalidRecord)
	}
	return Marker{
		Producer:         b.Producer(),
		Commit:           t == ControlCommit,
		CoordinatorEpoch: int32(binary.BigEndian.Uint32(r.Value[2:])),
		Timestamp:        r.Timestamp,
	}, true, nil
}

// AppendMarker appends a batch with the marker m to dst. The batch takes 78 bytes. Its base offset is 0 and it has no
// leader epoch, because the log sets both.
func AppendMarker(dst []byte, m Marker) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	t := ControlAbort
	if m.Commit {
		t = ControlCommit
	}
	dst = append(dst,
		2*(markerSize-HeaderSize-1), // length; the numbers up to the value are varints
		0, 0, 0,                     // attributes, timestamp delta, offset delta
		2*controlKeySize, 0, 0, 0, byte(t), // key: version 0, type
		2*markerValueSize, 0, 0, 0, 0, 0, 0, // value: version 0, coordinator epoch
		0) // no headers
	b := Batch(dst[start:])
	binary.BigEndian.PutUint32(b[len(b)-5:], uint32(m.CoordinatorEpoch))
	putHeader(b, &Header{
		LeaderEpoch:   None,
		Attributes:    attrControl | attrTransactional,
		BaseTimestamp: m.Timestamp,
		MaxTimestamp:  m.Timestamp,
		Producer:      m.Producer,
		BaseSequence:  None,
		RecordCount:   1,
	})
	return dst
}
