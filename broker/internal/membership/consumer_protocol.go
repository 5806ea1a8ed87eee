package membership

import (
	"encoding/binary"
	"errors"

	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// protocolConsumer is the protocol type of groups whose members are consumers. Members of such a
// classic group exchange a subscription and an assignment in formats of their own.
const protocolConsumer = "consumer"

// Versions of a subscription.
const (
	subscriptionOwned      = 1 // the first with the partitions that a member has
	subscriptionGeneration = 2
	subscriptionRack       = 3
)

// assignmentVersionMax is the newest version of an assignment.
const assignmentVersionMax = 3

// subscription is what a classic consumer says when it joins.
type subscription struct {
	version int16
	topics  []string // sorted
	owned   Partitions
	rack    string
}

var errUserData = errors.New("the assignment has data of its own assignor")

func readSubscription(b []byte, topics *Topics) (s subscription, err error) {
	r := wire.Reader{Rest: b}
	s.version = r.Int16()
	for n := r.Count(2); n > 0 && r.Err == nil; n-- {
		s.topics = append(s.topics, r.Text())
	}
	readUserData(&r)
	if s.version >= subscriptionOwned {
		s.owned = readNamed(&r, topics)
	}
	if s.version >= subscriptionGeneration {
		r.Int32()
	}
	if s.version >= subscriptionRack {
		s.rack = string(r.Nullable())
	}
	s.topics = sortedSet(s.topics)
	return s, r.Err // newer versions have more behind it
}

// readAssignment reads what the leader of a classic group assigned to a member. Members without
// an assignment have no bytes at all. With errUserData, it still returns the partitions.
func readAssignment(b []byte, topics *Topics) (Partitions, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := wire.Reader{Rest: b}
	r.Int16()
	p := readNamed(&r, topics)
	if data := readUserData(&r); data > 0 {
		return p, errUserData
	}
	return p, r.Err
}

// readUserData passes over bytes that are null or have a length of four bytes, and returns the
// length.
func readUserData(r *wire.Reader) int {
	n := int(r.Int32())
	if n > 0 {
		r.Take(n)
	}
	return max(n, 0)
}

// readNamed reads partitions by the names of their topics. Those of unknown topics are left out.
func readNamed(r *wire.Reader, topics *Topics) Partitions {
	var list []Partition
	for n := r.Count(6); n > 0 && r.Err == nil; n-- {
		t := topics.Named(r.Text())
		for m := r.Count(4); m > 0 && r.Err == nil; m-- {
			if index := r.Int32(); t != nil {
				list = append(list, Partition{t.ID, index})
			}
		}
	}
	return NewPartitions(list)
}

// appendAssignment returns an assignment for a classic consumer.
func appendAssignment(version int16, p Partitions, topics *Topics) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(min(version, assignmentVersionMax)))
	known := p.filter(func(x Partition) bool { return topics.Identified(x.Topic) != nil })
	b = binary.BigEndian.AppendUint32(b, uint32(known.topics()))
	byTopic(known, func(x *Partition) TopicID { return x.Topic }, func(id TopicID, list []Partition) {
		b = grouprecord.AppendString(b, topics.Identified(id).Name)
		b = binary.BigEndian.AppendUint32(b, uint32(len(list)))
		for _, x := range list {
			b = binary.BigEndian.AppendUint32(b, uint32(x.Index))
		}
	})
	return binary.BigEndian.AppendUint32(b, 0xffffffff) // no data of an assignor
}
