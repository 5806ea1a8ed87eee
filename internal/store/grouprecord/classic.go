package grouprecord

import (
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// Versions of the value of a classic group.
const (
	classicVersionTimeout  = 1 // the first with the rebalance timeouts of members
	ClassicVersionTime     = 2 // the first with the time of the last state change
	classicVersionInstance = 3 // the first with instance ids
	classicVersion         = 3 // the version that Kafka and AppendClassic write
)

// Classic is the value of a group that uses JoinGroup and SyncGroup.
type Classic struct {
	Version      int16
	ProtocolType string
	Generation   int32
	Protocol     *string
	Leader       *string
	StateMs      int64 // the time of the last state change, or -1 if it is unknown
	Members      []ClassicMember
}

// ClassicMember is a member of a classic group.
type ClassicMember struct {
	ID                       string
	Instance                 *string
	ClientID, ClientHost     string
	RebalanceTimeoutMs       int32 // -1 if it is unknown
	SessionTimeoutMs         int32
	Subscription, Assignment []byte // nil if empty
}

// ReadClassicHeader decodes the value of a classic group without its members, and returns their number.
func ReadClassicHeader(b []byte) (c Classic, members int, err error) {
	return readClassicHeader(&wire.Reader{Rest: b})
}

func readClassicHeader(r *wire.Reader) (c Classic, members int, err error) {
	if c.Version, err = readVersion(r); err != nil {
		return Classic{}, 0, err
	}
	c.ProtocolType, c.Generation, c.Protocol, c.Leader = r.Text(), r.Int32(), readNullable(r), readMemberID(r)
	c.StateMs = none
	if c.Version >= ClassicVersionTime {
		c.StateMs = r.Int64()
	}
	const memberBytesMin = 5
	members = max(r.Count(memberBytesMin), 0)
	if r.Err != nil {
		return Classic{}, 0, fmt.Errorf("value: %w", r.Err)
	}
	return c, members, nil
}

// ReadClassic decodes the value of a classic group. The result shares no memory with b. If the error
// is wire.ErrLeft, the result has all fields.
func ReadClassic(b []byte) (Classic, error) {
	r := &wire.Reader{Rest: b}
	c, n, err := readClassicHeader(r)
	if err != nil {
		return c, err
	}
	for ; n > 0 && r.Err == nil; n-- {
		m := ClassicMember{ID: Text(readMemberID(r)), RebalanceTimeoutMs: none}
		if c.Version >= classicVersionInstance {
			m.Instance = readNullable(r)
		}
		m.ClientID, m.ClientHost = r.Text(), r.Text()
		if c.Version >= classicVersionTimeout {
			m.RebalanceTimeoutMs = r.Int32()
		}
		m.SessionTimeoutMs, m.Subscription, m.Assignment = r.Int32(), readBytes(r), readBytes(r)
		if r.Flexible {
			r.Tags(nil)
		}
		c.Members = append(c.Members, m)
	}
	if r.Flexible {
		r.Tags(nil)
	}
	return c, r.EndOf("value")
}

// AppendClassic appends the value of a classic group. It ignores c.Version.
func AppendClassic(dst []byte, c *Classic) []byte {
	dst = AppendString(appendInt16(dst, classicVersion), c.ProtocolType)
	dst = appendInt32(dst, c.Generation)
	dst = appendNullable(appendNullable(dst, c.Protocol), c.Leader)
	dst = appendInt32(appendInt64(dst, c.StateMs), int32(len(c.Members)))
	for i := range c.Members {
		m := &c.Members[i]
		dst = appendNullable(AppendString(dst, m.ID), m.Instance)
		dst = AppendString(AppendString(dst, m.ClientID), m.ClientHost)
		dst = appendInt32(appendInt32(dst, m.RebalanceTimeoutMs), m.SessionTimeoutMs)
		dst = append(appendInt32(dst, int32(len(m.Subscription))), m.Subscription...)
		dst = append(appendInt32(dst, int32(len(m.Assignment))), m.Assignment...)
	}
	return dst
}

// readMemberID reads a member id that may be null. Release 0.2.0 stored ids of more than 32,767
// bytes, so a length of two bytes is read without a sign.
func readMemberID(r *wire.Reader) *string {
	n := r.Length()
	if n == -1 {
		return nil
	}
	if n < 0 {
		n += 1 << 16
	}
	return new(string(r.Take(n)))
}

// readBytes returns a copy of bytes whose length is compact or has four bytes.
func readBytes(r *wire.Reader) []byte {
	n := r.Count(1)
	if n == -1 {
		return nil
	}
	return append([]byte(nil), r.Take(n)...)
}

func readNullable(r *wire.Reader) *string {
	if b := r.Nullable(); b != nil {
		return new(string(b))
	}
	return nil
}

func appendNullable(dst []byte, s *string) []byte {
	if s == nil {
		return appendInt16(dst, -1)
	}
	return AppendString(dst, *s)
}

// Text returns the content of a nullable string, or "" for null.
func Text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// Nullable returns s as a nullable string, which is null if s is empty.
func Nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
