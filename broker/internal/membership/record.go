package membership

import (
	"cmp"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// The records of this package are the state of a group, in the form that its rules work with.
// Package grouprecord defines how they are stored.

// The types that this package reads and writes.
const (
	TypeClassic     = grouprecord.TypeClassic
	TypeEpoch       = grouprecord.TypeConsumerGroup
	TypeMetadata    = grouprecord.TypeConsumerPartitions // only deleted
	TypeMember      = grouprecord.TypeConsumerMember
	TypeTargetEpoch = grouprecord.TypeConsumerTargetEpoch
	TypeTarget      = grouprecord.TypeConsumerTarget
	TypeCurrent     = grouprecord.TypeConsumerAssignment
	TypeRegex       = grouprecord.TypeConsumerRegex
)

// isConsumer reports whether t is a record type of a KIP-848 group.
func isConsumer(t grouprecord.Type) bool { return t.Kind() == storage.GroupConsumer }

// isShare reports whether t is a record type of a share group.
func isShare(t grouprecord.Type) bool { return t.Kind() == storage.GroupShare }

// Key is the key of a record, without the group.
type Key struct {
	Type grouprecord.Type
	Name string // of the member; a regular expression
}

// Record is a record of a group. Its value is never changed.
type Record struct {
	Key   Key
	Value Value // nil: the key is deleted
}

// Value is the decoded value of a record.
type Value interface {
	// encode returns the stored bytes of the value.
	encode() []byte
}

// opaque is the value of a type that this package does not decode. It is never written.
type opaque struct{}

func (opaque) encode() []byte { return []byte{} }

// AppendKey appends the bytes of the key.
func (r Record) AppendKey(dst []byte, group string) []byte {
	dst = grouprecord.AppendKey(dst, r.Key.Type, group)
	if r.Key.Type.HasName() {
		dst = grouprecord.AppendString(dst, r.Key.Name)
	}
	return dst
}

// Encode returns the bytes of the value, or nil if the record deletes its key.
func (r Record) Encode() []byte {
	if r.Value == nil {
		return nil
	}
	return r.Value.encode()
}

// Decode decodes a record about a group. The result shares no memory with its input.
func Decode(key, value []byte) (group string, r Record, err error) {
	k, hasGroup, err := grouprecord.ReadKey(key)
	if !hasGroup {
		return "", r, cmp.Or(err, fmt.Errorf("the key of type %d names no group", k.Type))
	}
	group, r.Key = string(k.Group), Key{k.Type, string(k.Rest)}
	if k.Type.HasName() {
		r.Key.Name = string(k.Name())
	}
	if value == nil {
		return group, r, nil
	}
	if r.Value, err = decodeValue(k.Type, value); err != nil {
		err = fmt.Errorf("group %q: record of type %d: %w", group, k.Type, err)
	}
	return group, r, err
}

func decodeValue(t grouprecord.Type, b []byte) (Value, error) {
	if t == TypeClassic {
		return decodeClassic(b)
	}
	if isShare(t) {
		return decodeShare(t, b)
	}
	if !isConsumer(t) || t == TypeMetadata {
		return opaque{}, nil
	}
	stored, err := grouprecord.ReadValue(t, b)
	switch v := stored.(type) {
	case *grouprecord.ConsumerGroup:
		return epochOf(v), nil
	case *grouprecord.TargetEpoch:
		return TargetEpoch(v.AssignmentEpoch), nil
	case *grouprecord.ConsumerMember:
		return memberOf(v), nil
	case *grouprecord.Target:
		return Target(partitionsOf(v.Partitions)), nil
	case *grouprecord.ConsumerAssignment:
		return currentOf(v), nil
	case *grouprecord.ResolvedRegex:
		return &Resolved{orNil(v.Topics), v.TopicVersion, time.UnixMilli(v.ResolvedMs)}, nil
	}
	return nil, err
}

// orNil returns nil for an empty list, so that a loaded group equals the group that was stored.
func orNil(names []string) []string {
	if len(names) == 0 {
		return nil
	}
	return names
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }
