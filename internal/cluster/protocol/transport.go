// Package protocol is what the nodes of a cluster say to each other, and the interfaces of the
// transport that carries it. A transport knows addresses and bytes, but no nodes and no Raft.
package protocol

import (
	"context"
	"io"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// Limits that a transport enforces in both directions, before it allocates.
const (
	ControlBytesMax = 64 << 10 // of a greeting, its answer, or a message of ChannelControl
	DataBytesMax    = 66 << 20 // of a message of ChannelData
	// StreamTimeout is how long a Read or Write of a stream waits without progress.
	StreamTimeout = 30 * time.Second
	// GreetTimeout is how long a greeting waits for its answer, including the time to connect.
	GreetTimeout = 2 * time.Second
)

// Channel selects one of the two connections to an address.
type Channel uint8

// Heartbeats, votes and answers have their own connection, so that they never wait behind data.
const (
	ChannelControl Channel = iota
	ChannelData
)

// Outgoing is a message on its way.
type Outgoing struct {
	Parts [][]byte // the message is their concatenation; the transport does not change their bytes
	// Done is called once, when the transport has written or dropped the message. It may be nil.
	Done func()
}

// Transport connects a node with the others. All methods are safe for concurrent use, and only
// Dial blocks. Messages may be lost, late or doubled.
type Transport interface {
	// Start begins to accept connections. It is called once, before all other methods but Trust.
	Start(r Receiver)
	// Send queues a message, and connects if necessary. It reports false if it has dropped the
	// message, because the queue is full or the address cannot be reached. An empty queue takes a
	// message of any valid size. Done is called in both cases.
	Send(address string, c Channel, m Outgoing) bool
	// Greet sends a greeting on the connection of ChannelControl. Receiver.Answered gets the outcome.
	// Greet does nothing while an earlier greeting to the address waits for its answer.
	Greet(address string, greeting []byte)
	// Forget closes the connections to an address and drops its queues.
	Forget(address string)
	// Trust replaces the addresses whose hosts may connect, if each node has its own certificate. It
	// closes the connections of other hosts. It may be called before Start.
	Trust(addresses []string)
	Dialer
}

// Dialer opens streams, for copies and calls.
type Dialer interface {
	// Dial opens a connection that the other side passes to Receiver.Serve. ctx limits only
	// the time to connect.
	Dial(ctx context.Context, address string) (Stream, error)
}

// Stream is a connection of its own. Close may be called at any time and more than once, and ends
// a Read or Write that waits.
type Stream = io.ReadWriteCloser

// Receiver is the node behind a transport. Its methods are called concurrently. After the node is
// closed they return errors or do nothing.
type Receiver interface {
	// Receive takes a message and owns its buffer, which is from bufpool.Get. It blocks while the
	// node has too many. After an error the transport logs it and closes the connection.
	Receive(message *bufpool.Buffer) error
	// Greeted returns the answer to a greeting. It neither blocks nor keeps greeting. After an
	// error the transport logs it and closes the connection.
	Greeted(greeting []byte) (answer []byte, err error)
	// Answered takes the answer to Greet, or the reason why there is none. It neither blocks nor
	// keeps answer.
	Answered(address string, answer []byte, err error)
	// Lost reports at once that the other side has closed or reset the connection of ChannelControl
	// that this node dialled. It does not block.
	Lost(address string)
	// Predecessors returns those of the node's cluster. The transport names them when it refuses a certificate.
	Predecessors() []Founding
	// Serve handles a stream. The transport closes it afterwards, and logs the error.
	Serve(s Stream) error
}
