package protocol

import (
	"bytes"
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func message(kind pb.MessageType, entries ...*pb.Entry) *pb.Message {
	for i, e := range entries {
		e.Index, e.Term = new(uint64(6+i)), new(uint64(3))
	}
	return &pb.Message{Type: &kind, To: new(uint64(1)), From: new(uint64(2)), Term: new(uint64(3)), LogTerm: new(uint64(4)), Index: new(uint64(5)),
		Commit: new(uint64(6)), RejectHint: new(uint64(7)), Reject: new(true), Context: []byte("context"), Entries: entries}
}

func samples() []*pb.Message {
	snapshot := message(pb.MsgSnap)
	snapshot.Snapshot = &pb.Snapshot{Data: []byte("members"), Metadata: &pb.SnapshotMetadata{Index: new(uint64(8)), Term: new(uint64(9))}}
	normal := pb.EntryNormal.Enum()
	return []*pb.Message{
		message(pb.MsgHeartbeat), snapshot, message(pb.MsgReadIndex, &pb.Entry{Type: normal, Data: []byte("read")}),
		message(pb.MsgApp, &pb.Entry{Type: normal}, &pb.Entry{Type: pb.EntryConfChange.Enum(), Data: []byte("change")}, &pb.Entry{Type: normal, Data: []byte("payload")}),
	}
}

func TestMessage_RoundTrip(t *testing.T) {
	for _, m := range samples() {
		parts := EncodeMessage(Founding{1, 2}, m)
		b := bytes.Join(parts, nil)
		founding, got, err := DecodeMessage(b)
		if err != nil || founding != (Founding{1, 2}) || !proto.Equal(got, m) {
			t.Fatalf("got %v of %x, %v; want %v", got, founding, err, m)
		}
		if m.GetType() == pb.MsgApp && (&parts[1][0] != &m.Entries[2].Data[0] || &got.Entries[2].Data[0] != &b[len(parts[0])]) {
			t.Error("the data of an entry was copied")
		}
		for i := range b {
			if _, _, err := DecodeMessage(b[:i]); !errors.Is(err, ErrMalformed) {
				t.Fatalf("%v cut at %d: %v", m.GetType(), i, err)
			}
			b[i] ^= 0x80
			if _, _, err := DecodeMessage(b); i < len(parts[0]) && !errors.Is(err, ErrMalformed) {
				t.Fatalf("%v with byte %d changed: %v", m.GetType(), i, err)
			}
			b[i] ^= 0x80
		}
	}
}

func FuzzDecodeMessage(f *testing.F) {
	for _, m := range samples() {
		f.Add(bytes.Join(EncodeMessage(Founding{}, m), nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		founding, m, err := DecodeMessage(b)
		if err != nil {
			return
		}
		if _, again, err := DecodeMessage(bytes.Join(EncodeMessage(founding, m), nil)); err != nil || !proto.Equal(m, again) {
			t.Fatalf("%v becomes %v, %v", m, again, err)
		}
	})
}

func TestDecodeGreeting(t *testing.T) {
	for text, valid := range map[string]bool{
		`{"node":1,"replica":5,"later":true}`: true,
		`{"node":1}`:                          false,
		`{"node":1,"replica":5`:               false,
		`{"node":1,"replica":5,"members":{"list":[{"node":1,"address":"a:1","voter":true}]}}`:               false,
		`{"node":1,"replica":5,"members":{"list":[{"node":1,"address":"a:1"},{"node":2,"address":"a:1"}]}}`: false,
		`{"node":1,"replica":5,"listed":{"list":[{"node":1,"address":"a:1"},{"node":1,"address":"b:1"}]}}`:  false,
	} {
		if _, err := DecodeGreeting([]byte(text)); (err == nil) != valid || err != nil && !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// The text after the notice may quote a certificate, whose owner must not be able to retire a node.
func TestSucceeds(t *testing.T) {
	ours, other := Founding{1}, Founding{2}
	for reason, want := range map[string]bool{
		NoticeOf([]Founding{other, ours}) + `the certificate of "a" is for the host of no node`: true,
		NoticeOf([]Founding{other}) + `the certificate of "a" is for the host of no node`:       false,
		`the certificate of "` + NoticeOf([]Founding{ours}) + `" is for the host of no node`:    false,
	} {
		if got := Succeeds(errors.Join(ErrHandshake, &RefusedError{reason}), ours); got != want {
			t.Errorf("Succeeds is %v for %q", got, reason)
		}
	}
}
