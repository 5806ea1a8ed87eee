package raftlog

import (
	"encoding/binary"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// This file has the format of the files oncelog.raft/<n>.raft, and end.go has that of oncelog.raft/end. The links
// to removed segments are described in link.go. Numbers are big-endian and unsigned, and blocks have 4,096 bytes.
//
// The files have 1 to 64 MiB, or the size of one larger write. They are reused, so their names do not reflect their
// order. Up to two more have no header, and wait to be used. One of those may have its space allocated. Only their
// owner can read them, because entries contain password hashes.
//
// The first block of a file has the header and the seal; see type header. Each write starts at a new block, and has
// records that are each followed by their data; see type record.
//
//   - Only files with the replica and origin from oncelog.node are valid. Their sequence numbers have no gaps, and
//     neither have the indexes of their entries. A file replaces all entries after its previous entry, whose term must
//     match.
//   - A mark has no entry, and is written when entries pause and at a clean stop. The applied index says up to where
//     oncelog.node includes membership changes.
//   - The field behind is 0 unless writes overlap. A write that begins at the position P proves all bytes before
//     P − behind × 4,096. The file end proves all bytes before its position.
//   - A write is valid completely or not at all, and the log ends before the first incomplete write. That write is a
//     torn tail unless it is proven. Valid writes after a torn tail are ignored, and the log continues in a new file.
//   - An incomplete write is damage if it is proven or a later file needs its entries, and so is a newest file that is
//     sealed, or shorter than the size in its header. Damage in older files that hold only applied entries shortens
//     the log at its start.
//   - From feature level 4 on, a write can have outlines in place of the data of its entries; see outline.go. The data
//     of each entry then has a place of whole blocks after the write, in the same order, and the next write follows
//     these places. If such a write is proven, it needs only its outlines to be complete. Otherwise it also needs the
//     data of its entries. These files keep their magic, and only the version of oncelog.node shows the new format.
//
// A membership change is Raft's ConfChange, with the new protocol.Members as JSON in its context. Raft's own entries
// are empty. The data of any other entry is an entry of package quorum, followed by its CRC-32C. That is the checksum
// of its data in a record or an outline. For all other data, and for an outline, it is the CRC-32C of all bytes.

// SumBytes is the size of the checksum at the end of the data of a normal entry. The leader computes
// it once, and a follower checks it once, when the entry arrives.
const SumBytes = 4

// AppendSum appends the checksum that makes content the data of an entry.
func AppendSum(content []byte) []byte {
	return binary.BigEndian.AppendUint32(content, crc32c.Sum(content))
}

// Content returns what AppendSum was given, or nil for the entries of Raft itself.
func Content(e *pb.Entry) []byte {
	if !summed(e.GetType(), e.Data) {
		return nil
	}
	return e.Data[:len(e.Data)-SumBytes]
}

// Intact reports whether an entry that has a checksum matches it.
func Intact(e *pb.Entry) bool { return matches(e.GetType(), e.Data, sumOf(e.GetType(), e.Data)) }

func summed(kind pb.EntryType, data []byte) bool {
	return kind == pb.EntryNormal && len(data) > SumBytes
}

func sumOf(kind pb.EntryType, data []byte) uint32 {
	if summed(kind, data) {
		return binary.BigEndian.Uint32(data[len(data)-SumBytes:])
	}
	return crc32c.Sum(data)
}

func matches(kind pb.EntryType, data []byte, sum uint32) bool {
	return sumOf(kind, data) == sum && (!summed(kind, data) || crc32c.Sum(data[:len(data)-SumBytes]) == sum)
}

// Every write begins at a block, so that it changes no page of an earlier one.
const blockBytes = 4096

func roundUp(n int64) int64 { return (n + blockBytes - 1) &^ (blockBytes - 1) }

// header is the start of the first block of a file:
//
//	magic 8 | salt 4 | sequence 8 | size 8 | origin: replica 8, index 8, term 8 |
//	previous entry: index 8, term 8 | commit 8 | applied 8 | CRC-32C 4
//
// The magic is "onceraf1", and the CRC covers the bytes before it. Byte 512 has the seal once a later file exists,
// unless the disk was full: the magic "raftseal" and the salt.
type header struct {
	salt     uint32 // of the checksums of records, so that those of an earlier use do not count
	sequence uint64
	size     int64
	origin   Origin
	prev     ID
	progress Progress
}

const (
	fileMagic   = "onceraf1"
	sealMagic   = "raftseal"
	headerBytes = 88
	sealPos     = 512
)

func (h header) encode() []byte {
	b := binary.BigEndian.AppendUint32([]byte(fileMagic), h.salt)
	for _, v := range [...]uint64{h.sequence, uint64(h.size), h.origin.Replica, h.origin.Index, h.origin.Term,
		h.prev.Index, h.prev.Term, h.progress.Commit, h.progress.Applied} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return binary.BigEndian.AppendUint32(b, crc32c.Sum(b))
}

func (h header) seal() []byte { return binary.BigEndian.AppendUint32([]byte(sealMagic), h.salt) }

func decodeHeader(b []byte) (header, bool) {
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[12+8*i:]) }
	h := header{salt: binary.BigEndian.Uint32(b[8:]), sequence: at(0), size: int64(at(1)),
		origin: Origin{at(2), ID{at(3), at(4)}}, prev: ID{at(5), at(6)}, progress: Progress{at(7), at(8)}}
	return h, string(h.encode()) == string(b[:headerBytes])
}

// record precedes the data of an entry:
//
//	CRC-32C 4 | flags 1 | type 1 | behind 2 | size 4 | checksum of the data 4 | index 8 | term 8 |
//	commit 8 | applied 8
//
// The flags are 1 for the first record of a write, 2 for its last record, 4 for a mark, and 8 if an outline follows
// instead of the data. The type is 1 for a membership change, and otherwise 0. The size and the checksum are those of
// what follows.
//
// The CRC covers the bytes 4 to 47. Its initial value is the salt in the first record of a write, and the CRC of the
// previous record in the others, so that parts of two writes never join.
type record struct {
	flags    uint8
	kind     pb.EntryType
	behind   uint16 // the blocks before its write that were not known to be durable when it began
	size     uint32
	sum      uint32
	id       ID
	progress Progress
}

const recordBytes = 48

const (
	flagFirst   = 1 << iota // of its write
	flagLast                // of its write
	flagMark                // no entry; its index is that of the entry before
	flagOutline             // all records of a write have it, or none
)

// proves returns the position up to which the file was durable when the write at pos began.
func (r record) proves(pos int64) int64 { return pos - int64(r.behind)*blockBytes }

func (r record) put(b []byte, chain uint32) uint32 {
	b[4], b[5] = r.flags, byte(r.kind)
	binary.BigEndian.PutUint16(b[6:], r.behind)
	binary.BigEndian.PutUint32(b[8:], r.size)
	binary.BigEndian.PutUint32(b[12:], r.sum)
	for i, v := range [...]uint64{r.id.Index, r.id.Term, r.progress.Commit, r.progress.Applied} {
		binary.BigEndian.PutUint64(b[16+8*i:], v)
	}
	chain = crc32c.Update(chain, b[4:recordBytes])
	binary.BigEndian.PutUint32(b, chain)
	return chain
}

func decodeRecord(b []byte, chain uint32) (r record, next uint32, ok bool) {
	if next = crc32c.Update(chain, b[4:recordBytes]); next != binary.BigEndian.Uint32(b) {
		return r, 0, false
	}
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[16+8*i:]) }
	return record{flags: b[4], kind: pb.EntryType(b[5]), behind: binary.BigEndian.Uint16(b[6:]),
		size: binary.BigEndian.Uint32(b[8:]), sum: binary.BigEndian.Uint32(b[12:]),
		id: ID{at(0), at(1)}, progress: Progress{at(2), at(3)}}, next, true
}
