package erasure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

var errUnreachable = errors.New("the node cannot be reached")

// network connects nodes in memory, without delays. Sockets would keep the simulated clock from moving.
type network struct {
	peers map[int32]string // set by newNetwork

	mu    sync.Mutex
	ports map[string]*port // of the running nodes, by address
}

func newNetwork(nodes int) *network {
	n := &network{peers: map[int32]string{}, ports: map[string]*port{}}
	for number := range int32(nodes) {
		n.peers[number] = fmt.Sprintf("node%d:9191", number)
	}
	return n
}

// port is the protocol.Transport of one start of a node.
type port struct {
	network  *network
	address  string
	receiver protocol.Receiver // set by Start
	arrivals chan []byte
	ctx      context.Context // ends when it is disconnected
	end      context.CancelFunc
}

func (n *network) newPort(number int32) *port {
	p := &port{network: n, address: n.peers[number], arrivals: make(chan []byte, 1024)}
	p.ctx, p.end = context.WithCancel(context.Background())
	return p
}

// disconnect takes a node off the network without a notice to the others, as a power loss does.
func (n *network) disconnect(number int32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.ports[n.peers[number]]; p != nil {
		p.end()
		delete(n.ports, p.address)
	}
}

// reach returns the port at an address, or nil if either end is disconnected.
func (p *port) reach(address string) *port {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil
	}
	return p.network.ports[address]
}

func (p *port) Start(r protocol.Receiver) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	p.receiver = r
	p.network.ports[p.address] = p
	go p.receive()
}

func (p *port) receive() {
	for {
		select {
		case message := <-p.arrivals:
			b := bufpool.Get(len(message))
			copy(b.B, message)
			_ = p.receiver.Receive(b) // A node that refuses a message has lost it, which Raft allows.
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *port) Send(address string, _ protocol.Channel, m protocol.Outgoing) bool {
	message := bytes.Join(m.Parts, nil)
	if m.Done != nil {
		m.Done()
	}
	to := p.reach(address)
	if to == nil {
		return false
	}
	select {
	case to.arrivals <- message:
		return true
	default:
		return false
	}
}

func (p *port) Greet(address string, greeting []byte) {
	to := p.reach(address)
	if to == nil {
		p.receiver.Answered(address, nil, errUnreachable)
		return
	}
	answer, err := to.receiver.Greeted(greeting)
	p.receiver.Answered(address, answer, err)
}

func (p *port) Dial(_ context.Context, address string) (protocol.Stream, error) {
	to := p.reach(address)
	if to == nil {
		return nil, errUnreachable
	}
	near, far := net.Pipe()
	hangUp := func() { _ = far.Close() } // Closing a pipe cannot fail.
	context.AfterFunc(p.ctx, hangUp)
	context.AfterFunc(to.ctx, hangUp)
	go func() {
		defer hangUp()
		_ = to.receiver.Serve(far) // The other end sees the failure.
	}()
	return near, nil
}

func (p *port) Forget(string) {}

func (p *port) Trust([]string) {}
