package replay

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// consumerProtocol returns the bytes by which classic consumers exchange what they
// subscribe to, {"subscribe": ["$t"]}, and which partitions they get, {"assign": {"$t": [0]}}.
func (n *names) consumerProtocol(o Object) ([]byte, error) {
	text := func(b []byte, s string) []byte { return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...) }
	count := func(b []byte, count int) []byte { return binary.BigEndian.AppendUint32(b, uint32(count)) }
	b := []byte{0, 0} // version
	if topics, ok := o["subscribe"].([]any); ok {
		b = count(b, len(topics))
		for _, t := range topics {
			b = text(b, n.text(t.(string)))
		}
	} else if topics, ok := o["assign"].(Object); ok {
		b = count(b, len(topics))
		for _, t := range slices.Sorted(maps.Keys(topics)) {
			partitions := topics[t].([]any)
			b = count(text(b, n.text(t)), len(partitions))
			for _, p := range partitions {
				b = count(b, int(p.(int64)))
			}
		}
	} else {
		return nil, fmt.Errorf("%v are no bytes", o)
	}
	b = count(b, -1) // no user data
	n.built[string(b)] = o
	return b, nil
}

// describeBytes converts a field of type bytes to the form of the recordings.
func (n *names) describeBytes(b []byte) any {
	switch o := n.built[string(b)]; {
	case o != nil:
		return o
	case b == nil:
		return nil
	case utf8.Valid(b) && !strings.ContainsFunc(string(b), func(c rune) bool { return c < ' ' }):
		return n.words(string(b))
	}
	return "hex:" + hex.EncodeToString(b)
}

// member returns the variable of a member id that the broker made up: $member1, $member2.
func (n *names) member(id string) string {
	if known := n.words(id); id == "" || n.sent[known] {
		return known
	}
	for name, known := range n.members {
		if known == id {
			return name
		}
	}
	name := fmt.Sprint("$member", len(n.members)+1)
	n.members[name] = id
	return name
}
