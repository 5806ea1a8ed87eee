package offsets

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/wire"
)

// groupRecords are the current records of a group and of its members, apart from offsets. A
// group coordinator writes and decodes them, in broker/internal/membership. Here they are kept as they are,
// and only what deletion and expiry need is decoded; types.go lists the types.
type groupRecords struct {
	current map[recordID]groupRecord // nil: none
	classic *classicGroup            // what the record of the classic protocol says; nil: there is none
	members int                      // number of members that have records of their own
	unknown int                      // records of unknown types, which may be members
}

// groupRecord is the value of a record, and its log offset.
type groupRecord struct {
	value  []byte
	record int64
}

// membersUnknown is the number of members of a group with records that cannot be read.
const membersUnknown = -1

// set applies a record. Without a value it is deleted.
func (r *groupRecords) set(id recordID, v []byte, record int64) {
	if id.version == keyClassic {
		if r.classic = nil; v != nil {
			r.classic = newClassicGroup(v)
		}
	}
	change := -len(r.current)
	if v == nil {
		delete(r.current, id)
	} else {
		if r.current == nil {
			r.current = map[recordID]groupRecord{}
		}
		r.current[id] = groupRecord{slices.Clone(v), record}
	}
	change += len(r.current)
	switch t := typeOf(id.version); {
	case t.member:
		r.members += change
	case t.kind == KindSimple:
		r.unknown += change
	}
}

func (r *groupRecords) isEmpty() bool { return len(r.current) == 0 }

// anyBelow reports whether a record is below a log offset.
func (r *groupRecords) anyBelow(offset int64) bool {
	for _, c := range r.current {
		if c.record < offset {
			return true
		}
	}
	return false
}

// memberCount returns the number of members, or membersUnknown.
func (r *groupRecords) memberCount() int {
	if r.unknown > 0 || r.classic != nil && r.classic.members == membersUnknown {
		return membersUnknown
	}
	n := r.members
	if r.classic != nil {
		n += r.classic.members
	}
	return n
}

// hasShareState reports whether another topic has state of the group.
func (r *groupRecords) hasShareState() bool {
	_, has := r.current[recordID{version: keyShareState}]
	return has
}

// classicGroup has the fields that are needed of the record of a classic group.
type classicGroup struct {
	protocolType string
	generation   int32
	stateMs      int64 // time of the last change of state; batch.None: not known
	members      int
}

// newClassicGroup decodes the record of a classic group. One that cannot be read says nothing
// about offsets, so it is no error; the group may have members, so that nothing of it expires.
func newClassicGroup(v []byte) *classicGroup {
	c, err := readClassic(v)
	if err != nil {
		c = classicGroup{stateMs: batch.None, members: membersUnknown}
	}
	return &c
}

// Versions of the value of a classic group.
const (
	classicVersionMax   = 4
	classicVersionState = 2 // has the time of the state, as all later ones
)

// readClassic reads the value of a classic group up to its members.
func readClassic(b []byte) (classicGroup, error) {
	r := wire.Reader{Rest: b}
	version := r.Int16()
	if r.Err == nil && (version < 0 || version > classicVersionMax) {
		return classicGroup{}, fmt.Errorf("group: version %d is not known", version)
	}
	r.Flexible = version >= flexibleFrom
	c := classicGroup{protocolType: r.Text(), generation: r.Int32(), stateMs: batch.None}
	r.Nullable() // protocol
	r.Nullable() // leader
	if version >= classicVersionState {
		c.stateMs = r.Int64()
	}
	const memberBytesMin = 5
	c.members = max(r.Count(memberBytesMin), 0)
	if r.Err != nil {
		return classicGroup{}, fmt.Errorf("group: %w", r.Err)
	}
	return c, nil
}
