package offsets

import "cmp"

// keyVersion is the number at the start of a key: the type of the record, which Kafka calls
// CoordinatorRecordType.
type keyVersion int16

// The types that have code of their own.
const (
	keyOffsetOld  keyVersion = 0
	keyOffset     keyVersion = 1
	keyClassic    keyVersion = 2
	keyShareState keyVersion = 15 // which partitions of __share_group_state have state of a share group
)

// recordType describes the records of a type that are about a group or one of its members.
type recordType struct {
	kind Kind // of the group; KindSimple: the type is not known
	// second says that a string follows the group in the key: a member or, of one type, a
	// regular expression.
	second bool
	member bool // there is one for each member
	// deleted orders the tombstones of a group, as Kafka writes them: if some are lost, the
	// rest is still a group.
	deleted uint8
}

// recordTypes are those of Kafka 3.7 to 4.4. Of types 9 and 18 only early releases of the
// protocols have records.
var recordTypes = [...]recordType{
	2:  {kind: KindClassic, deleted: 7},                              // classic group
	3:  {kind: KindConsumer, deleted: 6},                             // group epoch
	4:  {kind: KindConsumer, deleted: 5},                             // partition metadata
	5:  {kind: KindConsumer, second: true, member: true, deleted: 3}, // member
	6:  {kind: KindConsumer, deleted: 2},                             // target epoch
	7:  {kind: KindConsumer, second: true, deleted: 1},               // target of a member
	8:  {kind: KindConsumer, second: true, deleted: 0},               // current assignment
	9:  {kind: KindShare, deleted: 5},                                // partition metadata
	10: {kind: KindShare, second: true, member: true, deleted: 3},    // member
	11: {kind: KindShare, deleted: 6},                                // group epoch
	12: {kind: KindShare, deleted: 2},                                // target epoch
	13: {kind: KindShare, second: true, deleted: 1},                  // target of a member
	14: {kind: KindShare, second: true, deleted: 0},                  // current assignment
	15: {kind: KindShare, deleted: 5},                                // state partitions
	16: {kind: KindConsumer, second: true, deleted: 4},               // resolved regular expression
	17: {kind: KindStreams, deleted: 6},                              // group epoch
	18: {kind: KindStreams, deleted: 5},                              // partition metadata
	19: {kind: KindStreams, second: true, member: true, deleted: 3},  // member
	20: {kind: KindStreams, deleted: 2},                              // target epoch
	21: {kind: KindStreams, second: true, deleted: 1},                // target of a member
	22: {kind: KindStreams, second: true, deleted: 0},                // current assignment
	23: {kind: KindStreams, deleted: 5},                              // topology
}

// typeOf returns the description of a type, or the zero value if a newer version of Kafka
// added it.
func typeOf(v keyVersion) recordType {
	if v < 0 || int(v) >= len(recordTypes) {
		return recordType{}
	}
	return recordTypes[v]
}

// recordID names a record about a group: the type, and what follows the group in the key.
type recordID struct {
	version keyVersion
	rest    string
}

// compareDeleted orders the tombstones of a group.
func compareDeleted(a, b recordID) int {
	return cmp.Or(cmp.Compare(typeOf(a.version).deleted, typeOf(b.version).deleted),
		cmp.Compare(a.rest, b.rest), cmp.Compare(a.version, b.version))
}
