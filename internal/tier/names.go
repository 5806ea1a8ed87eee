package tier

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// ID is a random number that names something in a bucket. Zero is none.
type ID uint64

// NewID returns a new ID.
func NewID() (id ID) {
	for id == 0 {
		var b [8]byte
		rand.Read(b[:])
		id = ID(binary.BigEndian.Uint64(b[:]))
	}
	return id
}

// String returns 16 hexadecimal digits.
func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// ParseID is the inverse of String.
func ParseID(text string) (ID, error) {
	n, err := strconv.ParseUint(text, 16, 64)
	if err != nil || ID(n).String() != text {
		return 0, fmt.Errorf("%.40q is no id of a store: want 16 hexadecimal digits", text)
	}
	return ID(n), nil
}

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseID(string(text))
	return err
}

// Identity is the name under which a store uses its bucket.
type Identity struct {
	Family  ID `json:"family"`  // the same in all copies of a store
	History ID `json:"history"` // of this store alone
}

// Property is the property of the manifest that has the Identity.
const Property = datadir.TierProperty

// String returns the value of Property.
func (i Identity) String() string { return i.Family.String() + "-" + i.History.String() }

// ParseIdentity is the inverse of String.
func ParseIdentity(text string) (i Identity, err error) {
	family, history, _ := strings.Cut(text, "-")
	if i.Family, err = ParseID(family); err == nil {
		i.History, err = ParseID(history)
	}
	return i, err
}

// ForCopy returns the manifest for a copy of a store, which begins a history of its own.
func ForCopy(m *datadir.Manifest) *datadir.Manifest {
	i, err := ParseIdentity(m.Properties[Property])
	if err != nil { // the store has no identity
		return m
	}
	i.History = NewID()
	return m.WithProperties(map[string]string{Property: i.String()})
}

// Key names a partition. Unlike a name, it is not used again after its topic was deleted.
type Key struct {
	Topic     storage.TopicID // see catalog.TopicInfo.MemoryID
	Partition int32
}

// KeyOf returns the key of a log of a store.
func KeyOf(l *log.Log) Key { return Key{owner.Inside(l).TopicID(), l.Partition().Index} }

// String returns the key as it is in the names of objects.
func (k Key) String() string { return k.Topic.String() + "/" + strconv.Itoa(int(k.Partition)) }

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	topic, partition, _ := strings.Cut(string(text), "/")
	id, _ := base64.RawURLEncoding.DecodeString(topic) // the comparison below finds every error
	index, _ := strconv.ParseUint(partition, 10, 31)
	copy(k.Topic[:], id)
	if k.Partition = int32(index); k.String() != string(text) {
		return fmt.Errorf("%.60q is no topic id and partition", text)
	}
	return nil
}

func (k Key) compare(other Key) int {
	return cmp.Or(bytes.Compare(k.Topic[:], other.Topic[:]), cmp.Compare(k.Partition, other.Partition))
}

// Name names a segment in a bucket. No name is used for two uploads.
type Name struct {
	History    ID // that has uploaded it
	Key        Key
	Base, Next int64
	Random     ID
}

// String returns the name of its objects, without their suffixes.
func (n Name) String() string {
	return fmt.Sprintf("%s%v/%020d-%020d-%v", SegmentsPrefix(n.History), n.Key, n.Base, n.Next, n.Random)
}

// ParseName is the inverse of String. It reports whether the text is such a name.
func ParseName(text string) (n Name, ok bool) {
	history, rest, _ := strings.Cut(text, segmentsFolder)
	key, file, _ := strings.CutLast(rest, "/")
	parts := strings.Split(file, "-")
	if len(parts) != 3 || n.Key.UnmarshalText([]byte(key)) != nil {
		return n, false
	}
	// The comparison below finds every error.
	n.History, _ = ParseID(history)
	n.Base, _ = strconv.ParseInt(parts[0], 10, 64)
	n.Next, _ = strconv.ParseInt(parts[1], 10, 64)
	n.Random, _ = ParseID(parts[2])
	return n, n.Base < n.Next && n.String() == text
}

const segmentsFolder = "/segments/"

// SegmentsPrefix returns the start of the names of the segments that a history has uploaded.
func SegmentsPrefix(history ID) string { return history.String() + segmentsFolder }

// PointsPrefix returns the start of the names of the restore points of a history.
func PointsPrefix(history ID) string { return history.String() + "/points/" }

// PacksPrefix returns the start of the names of the objects with the records of these points.
func PacksPrefix(history ID) string { return history.String() + "/packs/" }
