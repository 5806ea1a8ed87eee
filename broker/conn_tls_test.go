package broker

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
)

// recordingConn keeps what is written to it.
type recordingConn struct {
	net.Conn
	got    []byte
	writes int
	err    error
}

func (r *recordingConn) Write(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	r.got, r.writes = append(r.got, p...), r.writes+1
	return len(p), nil
}

// TestJoiningConn_HoldsNothingBack writes at least as much as was announced, in records of many sizes.
func TestJoiningConn_HoldsNothingBack(t *testing.T) {
	const bufferBytes = 64
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		announced, more, recordBytes := random.IntN(300), random.IntN(4), 1+random.IntN(100)
		want := make([]byte, announced+more)
		for i := range want {
			want[i] = byte(random.Uint32())
		}
		socket := &recordingConn{}
		j := &joiningConn{Conn: socket}
		j.expect(announced, make([]byte, bufferBytes))
		for record := range slices.Chunk(want, recordBytes) {
			if n, err := j.Write(record); n != len(record) || err != nil {
				t.Fatalf("wrote %d of %d bytes: %v", n, len(record), err)
			}
		}
		if !bytes.Equal(socket.got, want) || socket.writes > announced/bufferBytes+1+more {
			t.Fatalf("%d+%d bytes in records of %d arrived as %d bytes in %d writes", announced, more, recordBytes, len(socket.got), socket.writes)
		}
	}
}

func TestJoiningConn_ReportsFailure(t *testing.T) {
	j := &joiningConn{Conn: &recordingConn{err: io.ErrClosedPipe}}
	j.expect(10, make([]byte, 64))
	if _, err := j.Write(make([]byte, 12)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of the socket", err)
	}
}
