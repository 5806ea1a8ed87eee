// Package nodefile reads and writes oncelog.node: who a node is, and what it has promised.
//
// The file has two equal copies of the state, which are overwritten one after the other, each with
// a sync. So saving needs no free space, and either copy alone is safe to use: if the first is torn,
// the second has the last state that was acted on; if one rots later, the other is equal to it.
//
//	magic 8 | version 4 | length 4 | CRC-32C 4 of version, length and text | JSON | zeros up to 16 KiB
//
// The magic is "oncenode", and numbers are big-endian. The version is 1 below feature level 4, and otherwise equals the
// level. That keeps earlier programs from reading a Raft log that refers to the segments, and from starting or detaching a
// standby. The first valid copy is used. The JSON has these fields:
//
//	JSON field               Meaning
//	node                     The node number.
//	founding                 The cluster id, as an array of 16 numbers.
//	replica                  The Raft id of this directory.
//	term, vote               Raft's term and vote.
//	members                  list has the node, address, replica and voter of each member, and level is the
//	                         feature level. forming is set until an empty cluster first serves. index is the entry
//	                         that set this membership, or 0 until the node is admitted. From version 5 on, a member
//	                         may have standby and compactsTo, and predecessors has the ids of earlier clusters.
//	originIndex, originTerm  The entry after which the Raft log began.
//	begun                    Whether the Raft log has a file yet.
//	storeAhead               Optional. The store may have entries that the Raft log never had, as after a copy.
//	storeTracked             Optional. With storeAhead: the partitions are as of one instant, or oncelog.replaced
//	                         has what they lack.
//	dismissed                Optional. Addresses from the node's own list at which there is no member.
//	founds                   Optional. Whether the directory is still a plain store that is being converted.
//	storeBehind              Optional. The store, or its rollback point, is as of one instant before originIndex.
//	starts                   Optional. The token and the last index of the node's last 64 starts as the only voter.
//	follows                  Optional. The replica and the token of the sole voter's start that a standby follows.
//	currentAt                Optional. A standby has all that was acknowledged before this time.
//	removed                  Optional. A standby has learned that it is no member any more.
//	retired                  Optional. A successor has taken over, and the node never starts again.
package nodefile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	magic     = "oncenode"
	headBytes = 20
	copyBytes = 16 << 10
)

// Versions of the file. They are those of the directory's format.
const (
	firstVersion     = 1
	writeOnceVersion = 4
	standbyVersion   = 5
)

// Errors of Read.
var (
	ErrDamaged = errors.New("both copies in the node file are damaged")
	ErrNewer   = errors.New("the node file was written by a newer program")
)

// State is the content of the file.
type State struct {
	Node     int32             `json:"node"`
	Founding protocol.Founding `json:"founding"`
	Replica  uint64            `json:"replica"`
	Term     uint64            `json:"term"`
	Vote     uint64            `json:"vote"`
	Members  protocol.Members  `json:"members"`

	// The Raft log began after this entry. Files of a log that began elsewhere do not count.
	OriginIndex uint64 `json:"originIndex"`
	OriginTerm  uint64 `json:"originTerm"`
	// Begun is set once that log has a file. From then on a missing log is damage.
	Begun bool `json:"begun"`
	// Founds is set until the store of a founder has become a member's.
	Founds bool `json:"founds,omitempty"`
	// StoreAhead is set while the store may have entries that the log never had, as after a copy.
	StoreAhead bool `json:"storeAhead,omitempty"`
	// StoreTracked is set with StoreAhead if the partitions are as of one instant, or the store records what they
	// lack. Releases up to 0.5.0 record nothing, and drop this field when they start.
	StoreTracked bool `json:"storeTracked,omitempty"`
	// Dismissed has the addresses in the node's own list that were found not to be those of members.
	Dismissed []string `json:"dismissed,omitempty"`

	// StoreBehind is set if a standby has begun its log during a copy. The store, or its rollback point, is then as of one
	// instant without any entry of an earlier log.
	StoreBehind bool               `json:"storeBehind,omitempty"`
	Starts      []protocol.Start   `json:"starts,omitempty"` // the oldest first
	Follows     protocol.Following `json:"follows,omitzero"`
	// CurrentAt is the time before which a standby has all that was acknowledged, by its own clock.
	CurrentAt time.Time `json:"currentAt,omitzero"`
	Removed   bool      `json:"removed,omitempty"` // of a standby, which must not fail over then
	Retired   bool      `json:"retired,omitempty"` // a successor has taken over
}

// MayBeTorn reports whether some partitions may be ahead of the others without any record of that. An earlier
// release may have been copying, or the Raft log that would bring them to one instant is lost.
func (s State) MayBeTorn() bool { return s.StoreAhead && !s.StoreTracked }

func (s State) version() uint32 {
	switch {
	case s.Members.Level >= quorum.LevelStandby || s.Retired:
		return standbyVersion
	case s.Members.Level >= quorum.LevelWriteOnce:
		return writeOnceVersion
	}
	return firstVersion
}

// Read returns the state in a file. Errors: fs.ErrNotExist, ErrDamaged, ErrNewer, those of the file
// system. The state may not be durable yet: save it before acting on it.
func Read(fsys vfs.FS, name string) (State, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return State{}, err
	}
	defer f.Close()
	b := make([]byte, 2*copyBytes)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return State{}, err
	}
	s, err := decode(b[:copyBytes])
	if errors.Is(err, ErrDamaged) {
		s, err = decode(b[copyBytes:])
	}
	if err != nil {
		return State{}, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// Check returns the error of Read, unless the file is missing.
func Check(fsys vfs.FS, name string) error {
	if _, err := Read(fsys, name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func decode(b []byte) (s State, err error) {
	size := int(binary.BigEndian.Uint32(b[12:]))
	if string(b[:len(magic)]) != magic || size > len(b)-headBytes || binary.BigEndian.Uint32(b[16:]) != checksum(b, size) {
		return s, ErrDamaged
	}
	if version := binary.BigEndian.Uint32(b[8:]); version != firstVersion && version != writeOnceVersion && version != standbyVersion {
		return s, ErrNewer
	}
	if json.Unmarshal(b[headBytes:headBytes+size], &s) != nil || s.Members.Check() != nil || s.Replica == 0 {
		return State{}, ErrDamaged
	}
	return s, nil
}

func checksum(b []byte, size int) uint32 {
	return crc32c.Update(crc32c.Sum(b[8:16]), b[headBytes:headBytes+size])
}

func encode(s State) ([]byte, error) {
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	if len(text) > copyBytes-headBytes {
		return nil, fmt.Errorf("the state of the node has %d bytes, at most %d fit", len(text), copyBytes-headBytes)
	}
	b := make([]byte, copyBytes)
	copy(b, magic)
	binary.BigEndian.PutUint32(b[8:], s.version())
	binary.BigEndian.PutUint32(b[12:], uint32(len(text)))
	copy(b[headBytes:], text)
	binary.BigEndian.PutUint32(b[16:], checksum(b, len(text)))
	return b, nil
}

// Save makes a state durable, and creates the file if it is missing. After an error or a crash the
// file has the old or the new state.
func Save(fsys vfs.FS, name string, s State) error {
	b, err := encode(s)
	if err != nil {
		return err
	}
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return vfs.Replace(fsys, name, slices.Concat(b, b))
	}
	if err != nil {
		return err
	}
	return errors.Join(overwrite(fsys, name, f, b), f.Close())
}

// SyncsPerSave is how often [Save] syncs a file that exists.
const SyncsPerSave = 3

// overwrite writes both copies. It begins with the second one if that is not equal to a sound first
// one, since a torn first copy would then leave nothing, or an older state. The copy that is
// kept meanwhile is rewritten before, because an earlier save may have failed to sync it.
func overwrite(fsys vfs.FS, name string, f vfs.File, b []byte) error {
	old := make([]byte, 2*copyBytes)
	if _, err := f.ReadAt(old, 0); err != nil && err != io.EOF {
		return err
	}
	order := [2]int64{0, copyBytes}
	if _, err := decode(old[:copyBytes]); err == nil && !bytes.Equal(old[:copyBytes], old[copyBytes:]) {
		order = [2]int64{copyBytes, 0}
	}
	if err := vfs.RewriteBytes(fsys, name, f, old[order[1]:][:copyBytes], order[1]); err != nil {
		return err
	}
	for _, pos := range order {
		if _, err := f.WriteAt(b, pos); err != nil {
			return err
		}
		if err := f.Datasync(); err != nil {
			return err
		}
	}
	return nil
}
