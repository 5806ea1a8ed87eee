package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/basics/wire"
)

// A message of Raft, big-endian:
//
//	version 1 | founding 16 | type 1 | reject 1
//	to 8 | from 8 | term 8 | log term 8 | index 8 | commit 8 | reject hint 8
//	length 4 | context
//	count 4 | entries: term 8 | type 1 | length 4 | data, unless it is detached
//	of a snapshot: index 8 | term 8 | length 4 | data
//	CRC-32C 4, of all the above
//	the detached data
//
// The data of the normal entries of an append is detached, so that it is neither copied nor summed
// here: it has a checksum of its own.
const (
	messageVersion = 1
	entryHeadBytes = 13
)

// EntriesMax is the largest number of entries in a message.
const EntriesMax = 16 << 10

// EncodeMessage returns the parts of a message. They alias the data of its entries. Of a snapshot
// it keeps index, term and data.
func EncodeMessage(founding Founding, m *pb.Message) [][]byte {
	be := binary.BigEndian
	parts := make([][]byte, 1, 1+len(m.Entries))
	b := append(make([]byte, 0, 112+entryHeadBytes*len(m.Entries)), messageVersion)
	b = append(append(b, founding[:]...), byte(m.GetType()), 0)
	if m.GetReject() {
		b[len(b)-1] = 1
	}
	for _, v := range [...]uint64{m.GetTo(), m.GetFrom(), m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint()} {
		b = be.AppendUint64(b, v)
	}
	b = append(be.AppendUint32(b, uint32(len(m.Context))), m.Context...)
	b = be.AppendUint32(b, uint32(len(m.Entries)))
	for _, e := range m.Entries {
		b = be.AppendUint32(append(be.AppendUint64(b, e.GetTerm()), byte(e.GetType())), uint32(len(e.Data)))
		if !detached(m, e) {
			b = append(b, e.Data...)
		} else if len(e.Data) > 0 {
			parts = append(parts, e.Data)
		}
	}
	if m.GetType() == pb.MsgSnap {
		s := m.GetSnapshot()
		b = be.AppendUint64(be.AppendUint64(b, s.GetMetadata().GetIndex()), s.GetMetadata().GetTerm())
		b = append(be.AppendUint32(b, uint32(len(s.GetData()))), s.GetData()...)
	}
	parts[0] = be.AppendUint32(b, crc32c.Sum(b))
	return parts
}

func detached(m *pb.Message, e *pb.Entry) bool {
	return m.GetType() == pb.MsgApp && e.GetType() == pb.EntryNormal
}

// DecodeMessage is the inverse of EncodeMessage. Only the detached data aliases b. Errors:
// ErrMalformed.
func DecodeMessage(b []byte) (Founding, *pb.Message, error) {
	r := wire.Reader{Rest: b}
	if version := r.Int8(); r.Err == nil && version != messageVersion {
		return Founding{}, nil, fmt.Errorf("%w message: version %d, want %d", ErrMalformed, version, messageVersion)
	}
	founding := r.UUID()
	f := new(struct { // one allocation for the fields that Raft wants as pointers
		m      pb.Message
		kind   pb.MessageType
		reject bool
		n      [7]uint64
	})
	f.kind, f.reject = pb.MessageType(r.Int8()), r.Int8() != 0
	for i := range f.n {
		f.n[i] = uint64(r.Int64())
	}
	m := &f.m
	m.Type, m.Reject = &f.kind, &f.reject
	m.To, m.From, m.Term, m.LogTerm, m.Index, m.Commit, m.RejectHint = &f.n[0], &f.n[1], &f.n[2], &f.n[3], &f.n[4], &f.n[5], &f.n[6]
	m.Context = takeCopy(&r, int(r.Int32()))
	sizes := decodeEntries(&r, m)
	if f.kind == pb.MsgSnap {
		m.Snapshot = &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(r.Int64())), Term: new(uint64(r.Int64()))}}
		m.Snapshot.Data = takeCopy(&r, int(r.Int32()))
	}
	if sum := crc32c.Sum(b[:len(b)-len(r.Rest)]); uint32(r.Int32()) != sum {
		r.Fail(errors.New("wrong checksum"))
	}
	for i, e := range m.Entries {
		if detached(m, e) && sizes[i] != 0 {
			e.Data = r.Take(sizes[i])
		}
	}
	if err := r.End(); err != nil {
		return Founding{}, nil, fmt.Errorf("%w message: %w", ErrMalformed, err)
	}
	return founding, m, nil
}

// decodeEntries reads the entries of m without their detached data, and returns their lengths.
func decodeEntries(r *wire.Reader, m *pb.Message) (sizes []int) {
	count := r.Count(entryHeadBytes)
	if count < 0 || count > EntriesMax {
		r.Fail(fmt.Errorf("%d entries", count))
		return nil
	}
	for i := range uint64(count) {
		e := &pb.Entry{Index: new(m.GetIndex() + 1 + i), Term: new(uint64(r.Int64())), Type: pb.EntryType(r.Int8()).Enum()}
		size := int(r.Int32())
		if !detached(m, e) {
			e.Data = takeCopy(r, size)
		}
		m.Entries, sizes = append(m.Entries, e), append(sizes, size)
	}
	return sizes
}

func takeCopy(r *wire.Reader, n int) []byte { return append([]byte(nil), r.Take(n)...) }
