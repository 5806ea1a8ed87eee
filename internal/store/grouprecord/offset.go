package grouprecord

import (
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// Versions of the value of a committed offset.
const (
	OffsetVersion        = 4 // the version that Kafka 4.1 writes
	OffsetVersionEpoch   = 3 // the first with leader epochs, which Kafka reads since 2.1
	OffsetVersionExpires = 1 // the only one with an expiry time
)

// flexibleVersion is the first version of offsets and classic groups that has compact lengths and
// tagged fields. It is also the newest.
const flexibleVersion = 4

// none is the value of a number that the version of a record does not have.
const none = -1

// Offset is the value of a committed offset. Its slices alias the input.
type Offset struct {
	Version     int16
	LeaderEpoch int32 // -1 if it is unknown
	Offset      int64
	Metadata    []byte
	CommitMs    int64
	ExpireMs    int64 // -1 if the retention time of groups applies
	tags        []byte
}

// readVersion reads the version of an offset or a classic group, and sets the encoding of r.
func readVersion(r *wire.Reader) (int16, error) {
	version := r.Int16()
	if version < 0 || version > flexibleVersion {
		return 0, fmt.Errorf("version %d: %w", version, ErrUnknownVersion)
	}
	r.Flexible = version >= flexibleVersion
	return version, nil
}

// ReadOffset decodes the value of a committed offset. If the error is wire.ErrLeft, the result has
// all fields.
func ReadOffset(b []byte) (Offset, error) {
	r := wire.Reader{Rest: b}
	version, err := readVersion(&r)
	if err != nil {
		return Offset{}, err
	}
	o := Offset{Version: version, Offset: r.Int64(), LeaderEpoch: none, ExpireMs: none}
	if version >= OffsetVersionEpoch {
		o.LeaderEpoch = r.Int32()
	}
	o.Metadata = r.Bytes()
	o.CommitMs = r.Int64()
	if version == OffsetVersionExpires {
		o.ExpireMs = r.Int64()
	}
	if r.Flexible {
		o.tags = r.Rest
		r.Tags(nil)
	}
	return o, r.EndOf("value")
}

// Tags decodes the tagged fields of o. It returns the topic id, which Kafka 4.4 writes, and the
// bytes of unknown fields by their numbers. The id is zero if the record has none.
func (o *Offset) Tags() (id TopicID, unknown map[uint32][]byte, err error) {
	if o.tags == nil {
		return id, nil, nil
	}
	r := wire.Reader{Rest: o.tags, Flexible: true}
	unknown = map[uint32][]byte{}
	r.Tags(func(number uint32, field *wire.Reader) {
		if number == 0 {
			id = field.UUID()
		} else {
			unknown[number] = field.Rest
		}
	})
	return id, unknown, r.Err
}

// Commit has the fields that AppendOffset writes. Unlike Offset, it takes the metadata as a string,
// so that a commit does not copy it twice.
type Commit struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	CommitMs    int64
	ExpireMs    int64 // 0 or less if the retention time of groups applies
}

// AppendOffset appends the value of a committed offset. The version must be OffsetVersionEpoch or
// newer. A commit with an expiry time is written in OffsetVersionExpires instead.
func AppendOffset(dst []byte, c Commit, version int16) []byte {
	if c.ExpireMs > 0 {
		dst = appendInt64(appendInt16(dst, OffsetVersionExpires), c.Offset)
		return appendInt64(appendInt64(AppendString(dst, c.Metadata), c.CommitMs), c.ExpireMs)
	}
	dst = appendInt32(appendInt64(appendInt16(dst, version), c.Offset), c.LeaderEpoch)
	if version < flexibleVersion {
		return appendInt64(AppendString(dst, c.Metadata), c.CommitMs)
	}
	return append(appendInt64(appendCompact(dst, c.Metadata), c.CommitMs), 0) // no tagged fields
}
