package offsets

import (
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/statetopic"
	"github.com/oncelog/oncelog/internal/wire"
)

// The records of __consumer_offsets are Kafka's. The key begins with a number, the type of the
// record. A record without a value deletes its key.
//
//	key 0, 1   string group, string topic, int32 partition      an offset
//	key 2      string group                                     a group of the classic protocol
//	key 3-23   string group, of some types another string       a group of another protocol
//
// This file has the offsets, members.go the groups, types.go all types.

// Versions of values.
const (
	valueVersion        = 4 // of an offset: what Kafka 4.1 writes, and the newest that is read
	valueVersionExpires = 1 // of an offset with its own time to expire
	valueVersionEpoch   = 3 // the first with leader epochs; every Kafka since 2.1 reads it
	flexibleFrom        = 4 // the first with compact lengths and tagged fields, also of classic groups
)

// key is a decoded key. The slices alias the input.
type key struct {
	version   keyVersion
	group     []byte
	topic     []byte // of an offset
	rest      []byte // what follows the group, of the other types
	partition int32  // of an offset
}

// isOffset reports whether the record is about an offset.
func (k *key) isOffset() bool { return k.version == keyOffset || k.version == keyOffsetOld }

// readKey reads a key. known is false if it names no group.
func readKey(b []byte) (k key, known bool, err error) {
	r := wire.Reader{Rest: b}
	k.version = keyVersion(r.Int16())
	switch t := typeOf(k.version); {
	case r.Err != nil:
	case k.isOffset():
		k.group, k.topic, k.partition = r.Bytes(), r.Bytes(), r.Int32()
	case k.version == keyClassic || t.kind != KindSimple:
		k.group = r.Bytes()
		if k.rest = r.Rest; t.second {
			r.Bytes()
		}
	default: // of a newer version of Kafka
		if k.group, k.rest = r.Bytes(), r.Rest; r.Err != nil {
			return key{}, false, nil
		}
		return k, true, nil
	}
	if err := r.EndOf("key"); err != nil {
		return key{}, false, err
	}
	return k, true, nil
}

// appendOffsetKey appends the key of an offset.
func appendOffsetKey(dst []byte, group, topic string, partition int32) []byte {
	dst = appendGroupKey(dst, keyOffset, group)
	dst = appendString(dst, topic)
	return binary.BigEndian.AppendUint32(dst, uint32(partition))
}

// appendGroupKey appends the key of a record about a group as a whole.
func appendGroupKey(dst []byte, v keyVersion, group string) []byte {
	return statetopic.AppendKey(dst, int16(v), group)
}

func appendString(dst []byte, s string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	return append(dst, s...)
}

// fields are those of the value of an offset. The slice aliases the input.
type fields struct {
	version     int16
	offset      int64
	leaderEpoch int32 // batch.None: not known
	metadata    []byte
	commitMs    int64
	expireMs    int64 // batch.None: by the retention of groups
}

// readValue reads the value of an offset, of any version that Kafka has written.
func readValue(b []byte) (fields, error) {
	r := wire.Reader{Rest: b}
	version := r.Int16()
	if r.Err == nil && (version < 0 || version > valueVersion) {
		return fields{}, fmt.Errorf("value: version %d is not known", version)
	}
	r.Flexible = version >= flexibleFrom
	f := fields{version: version, offset: r.Int64(), leaderEpoch: batch.None, expireMs: batch.None}
	if version >= valueVersionEpoch {
		f.leaderEpoch = r.Int32()
	}
	f.metadata = r.Bytes()
	f.commitMs = r.Int64()
	if version == valueVersionExpires {
		f.expireMs = r.Int64()
	}
	if r.Flexible {
		r.Tags(nil) // Kafka 4.4 writes the id of the topic
	}
	return f, r.EndOf("value")
}

// appendValue appends the value of c, committed at a time in ms, in a version that is
// valueVersionEpoch or newer.
func appendValue(dst []byte, c *Commit, at int64, version int16) []byte {
	if c.ExpireMs > 0 {
		dst = binary.BigEndian.AppendUint16(dst, valueVersionExpires)
		dst = binary.BigEndian.AppendUint64(dst, uint64(c.Offset))
		dst = appendString(dst, c.Metadata)
		dst = binary.BigEndian.AppendUint64(dst, uint64(at))
		return binary.BigEndian.AppendUint64(dst, uint64(c.ExpireMs))
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(version))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.Offset))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.LeaderEpoch))
	if version < flexibleFrom {
		dst = appendString(dst, c.Metadata)
		return binary.BigEndian.AppendUint64(dst, uint64(at))
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Metadata))+1)
	dst = append(dst, c.Metadata...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(at))
	return append(dst, 0) // no tags
}
