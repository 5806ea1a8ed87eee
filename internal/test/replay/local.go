package replay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/txn"
)

// Guarded is the profile of the recordings that package differential makes.
const Guarded = "guarded"

// Profile returns the options that correspond to the configuration of a recorded broker.
func Profile(name string) (broker.Options, error) {
	o := broker.Options{
		Store:            oncelog.Options{Transactions: txn.Options{AbortInterval: 200 * time.Millisecond}},
		AutoCreateTopics: true,
		Groups:           broker.GroupOptions{SessionMin: 500 * time.Millisecond, Session: 5 * time.Second, Heartbeat: 400 * time.Millisecond},
	}
	switch name {
	case "", "standard", "kafka-4.4":
	case "short":
		o.Store.Transactions.Expiration, o.Store.ProducerExpiration, o.AutoCreateTopics = 2*time.Second, 2*time.Second, false
	case "tv1":
		o.Store.Transactions.TV1 = true
	case Guarded:
		o.Groups = broker.GroupOptions{Session: 10 * time.Minute}
		o.Store.Compaction.Disabled = true
		o.Topics = map[string]string{"retention.ms": "-1"}
		o.Users = map[string]string{"alice": Password, "bob": Password}
		o.Access = broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:ANONYMOUS"}}
	default:
		return o, fmt.Errorf("there is no profile %q", name)
	}
	return o, nil
}

// Local is a Server within the process, with its files in memory. It works in artificial time.
type Local struct {
	options       broker.Options
	fs            *oncelog.MemFS
	store         *oncelog.Store
	broker        *broker.Broker
	open, guarded *pipes
}

// StartLocal starts a broker on an empty store. The caller closes it.
func StartLocal(o broker.Options) (*Local, error) {
	l := &Local{options: o, fs: oncelog.NewMemFS()}
	return l, l.start()
}

func (l *Local) start() (err error) {
	o := l.options
	o.Store.FS = l.fs
	if l.store, err = oncelog.Open("data", o.Store); err != nil {
		return err
	}
	l.open, l.guarded = newPipes(9092), newPipes(9093)
	o.Listeners = []broker.Listener{{Open: l.open}}
	if len(o.Users) > 0 {
		mechanisms := []string{broker.MechanismPlain, broker.MechanismSCRAM256, broker.MechanismSCRAM512}
		o.Listeners = append(o.Listeners, broker.Listener{Open: l.guarded, SASL: mechanisms})
	} else {
		l.guarded.Close()
	}
	if l.broker, err = broker.New(l.store, o); err != nil {
		return errors.Join(err, l.store.Close(context.Background()))
	}
	return nil
}

// Close stops the broker and closes its store.
func (l *Local) Close() error {
	return errors.Join(l.broker.Close(context.Background()), l.store.Close(context.Background()))
}

// Restart closes the store and opens it again, or opens the files as a killed process leaves
// them.
func (l *Local) Restart(how string) error {
	if how == "kill" {
		l.fs = l.fs.KillClone()
	}
	if err := l.Close(); err != nil {
		return err
	}
	return l.start()
}

// Dial returns the client's end of a new connection.
func (l *Local) Dial(guarded bool) (net.Conn, error) {
	if guarded {
		return l.guarded.dial()
	}
	return l.open.dial()
}

// pipes is a listener for connections within the process.
type pipes struct {
	port     int
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func newPipes(port int) *pipes {
	return &pipes{port: port, accepted: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: p.port} }

func (p *pipes) dial() (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case p.accepted <- loopback{server, p.Addr()}:
		return client, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// loopback is a connection from this machine, for access rules that name a host.
type loopback struct {
	net.Conn
	addr net.Addr
}

func (c loopback) RemoteAddr() net.Addr { return c.addr }
