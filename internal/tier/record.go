package tier

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// The keys of the state topic are texts, and its values are JSON. A record without a value deletes its key.
//
//	owner                       Owner
//	released/TOPIC/PARTITION    the offset of Extent.Released
//	released/TOPIC/2147483647   when a user asked to delete the topic, in ms
//	released/TOPIC/(2^30 + P)   the offset of Extent.Trimmed for partition P
//	the Name of a segment       Details
//
// The topic has one partition. Extent.Released is the offset below which nodes may remove their segments, and
// Extent.Trimmed is the offset below which a user asked to delete records. A log start that was only read at startup
// retires no segment unless that record or retention accounts for it. Without the record of a topic's deletion, the
// segments and the restore points of a topic that is gone are kept.
//
// The name of a segment has no suffix. A segment that awaits its deletion has retired_ms, and in retired_at the end of
// the state topic at that time.
const (
	ownerKey       = "owner"
	releasedPrefix = "released/"
)

// deletionPartition is in the key that records the deletion of a topic. No topic has such a partition, and
// release 0.4.0, which refuses keys of other forms, removes the record once the topic is gone.
const deletionPartition = math.MaxInt32

// trimmedPartitions is added to the partition in the key of Extent.Trimmed, for the same reason.
const trimmedPartitions = 1 << 30

// Owner is what a store remembers of its claim.
type Owner struct {
	Identity
	Tokens  []ID `json:"tokens"`            // of the claims that it may have put
	Claimed bool `json:"claimed,omitempty"` // it has put one
	// Ancestors are the histories from which it may have inherited objects.
	Ancestors []ID `json:"ancestors,omitempty"`
	// Place is the inode of the directory of the state topic, which differs in a copy; 0: unknown.
	Place   uint64 `json:"place,omitempty"`
	Cluster bool   `json:"cluster,omitempty"` // the store is a cluster, and has no Place
}

// Details is the part of a segment's record that is not in its name.
type Details struct {
	Size         int64  `json:"bytes"`
	MaxTimestamp int64  `json:"max_timestamp"`
	IndexSize    int32  `json:"index_bytes"`
	IndexCRC     uint32 `json:"index_crc"`
	LastCRC      uint32 `json:"last_batch_crc"` // shows whether the local log still has the same batches
	Uploaded     int64  `json:"uploaded_ms"`
	// Retired is when the segment left the log, in ms; 0: it has not. RetiredAt is the end that the state
	// topic had then. A restore point with more of the state topic does not need the segment.
	// A retired orphan has only these two fields.
	Retired   int64 `json:"retired_ms,omitempty"`
	RetiredAt int64 `json:"retired_at,omitempty"`
}

// Entry is a segment as the state topic has it.
type Entry struct {
	Name
	Details
}

// Segment is a segment as package object needs it.
type Segment struct{ object.Info }

// Segment returns the segment of the entry.
func (e *Entry) Segment() Segment {
	return Segment{object.Info{Name: e.Name.String(), Base: e.Base, Next: e.Next,
		MaxTimestamp: e.MaxTimestamp, Size: e.Size, IndexSize: e.IndexSize, IndexCRC: e.IndexCRC}}
}

// Record is a record for the state topic.
type Record struct {
	key   string
	value any // nil: none
}

// encode returns the value, or nil if there is none.
func (r Record) encode() ([]byte, error) {
	if r.value == nil {
		return nil, nil
	}
	return json.Marshal(r.value)
}

// Record returns the record that stores the owner.
func (o Owner) Record() Record { return Record{ownerKey, o} }

// Record returns the record that stores the entry.
func (e *Entry) Record() Record { return Record{e.Name.String(), e.Details} }

// Deleted returns the record that removes the entry of a segment.
func Deleted(n Name) Record { return Record{key: n.String()} }

// Released returns the record that sets Extent.Released of a partition. 0 removes it.
func Released(k Key, offset int64) Record {
	r := Record{key: releasedPrefix + k.String()}
	if offset > 0 {
		r.value = offset
	}
	return r
}

// Trimmed returns the record that sets Extent.Trimmed of a partition.
func Trimmed(k Key, offset int64) Record {
	return Released(Key{k.Topic, trimmedPartitions + k.Partition}, offset)
}

// Deletion returns the record that a user asked to delete a topic at a time in ms. 0 removes it.
func Deletion(topic storage.TopicID, ms int64) Record {
	return Released(Key{topic, deletionPartition}, ms)
}

// apply changes the state as a record says.
func (s *state) apply(key string, value []byte) error {
	if key == ownerKey {
		s.owner = Owner{}
		return decode(value, &s.owner)
	}
	if text, ok := strings.CutPrefix(key, releasedPrefix); ok {
		var k Key
		var offset int64
		if err := k.UnmarshalText([]byte(text)); err != nil {
			return err
		}
		if err := decode(value, &offset); err != nil {
			return err
		}
		switch {
		case k.Partition < trimmedPartitions:
			s.change(k, func(p *partition) { p.released = offset })
		case k.Partition < deletionPartition:
			s.change(Key{k.Topic, k.Partition - trimmedPartitions}, func(p *partition) { p.trimmed = offset })
		case offset == 0:
			delete(s.deletions, k.Topic)
		default:
			s.deletions[k.Topic] = offset
		}
		return nil
	}
	name, ok := ParseName(key)
	if !ok {
		return fmt.Errorf("the key %.100q is unknown; a newer program may have written it", key)
	}
	var d Details
	if err := decode(value, &d); err != nil {
		return err
	}
	present := value != nil && d.Retired == 0
	s.change(name.Key, func(p *partition) {
		if p.set(name, d, present); present {
			p.recorded = s.offset
		} else if name.Next <= p.trimmed && p.after(p.trimmed) == 0 { // the trim has taken its last segment
			p.trimmed = 0
		}
	})
	if delete(s.retired, name); d.Retired != 0 {
		s.retired[name] = d
	}
	return nil
}

// decode reads a value, and leaves to as it is if there is none.
func decode(value []byte, to any) error {
	if value == nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return fmt.Errorf("%w; a newer program may have written it", err)
	}
	return nil
}
