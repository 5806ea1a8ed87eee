// Package member puts a node and its transport together. Package cluster gives it to programs, and
// the broker reaches the node through it.
package member

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/basics/version"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

// Options has the fields of cluster.Options, which describes them.
type Options struct {
	Node               int32
	Peers              map[int32]string
	TLS                *tls.Config
	Store              oncelog.Options
	URL                string
	Plaintext          bool
	Listener           net.Listener
	CopyBytesPerSecond int64
	FreeBytesMin       int64
	BufferBytes        int64
}

// Guest is what a broker adds to its node. The fields are those of node.Options.
type Guest struct {
	Info   []byte
	Timers string
	Answer func(ctx context.Context, from int32, request []byte) ([]byte, error)
}

// Member is a running node with its transport.
type Member struct {
	node      *node.Node
	transport *transport.Transport
	security  transport.Security
	url       string
	logger    *slog.Logger
}

func (o *Options) security() transport.Security {
	return transport.Security{TLS: o.TLS, Plaintext: o.Plaintext}
}

// CheckAddress returns an error unless other nodes can dial an address.
func CheckAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(port, 10, 32) // 0 after an error
	if err != nil || host == "" || net.ParseIP(host).IsUnspecified() || number < 1 || number > 65535 ||
		len(address) > protocol.AddressBytesMax || strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`"',=/`, r) }) {
		return fmt.Errorf("%.300q is no address that the other nodes can reach: want host:port", address)
	}
	return nil
}

// urlBytesMax limits the URL, because every greeting carries it.
const urlBytesMax = 1024

// CheckURL returns an error unless a node can publish the URL. The error does not quote the URL,
// which may contain a password.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && u.Port() != "" {
		err = CheckAddress(u.Host)
	}
	switch {
	case len(text) > urlBytesMax:
		return fmt.Errorf("the URL has %d bytes: want at most %d", len(text), urlBytesMax)
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		net.ParseIP(u.Hostname()).IsUnspecified():
		return errors.New("other machines cannot use the URL: want http://HOST:PORT or https://HOST:PORT")
	case u.User != nil || strings.ContainsAny(text, "?#"):
		return errors.New("the URL has a user, a query or a fragment: remove it")
	}
	return nil
}

// Validate returns an oncelog.ErrInvalidOptions if the nodes, their protection or the URL are wrong.
func (o *Options) Validate() error {
	var listed protocol.Members
	err := o.security().Validate()
	for _, id := range slices.Sorted(maps.Keys(o.Peers)) {
		if err == nil {
			err = checkPeer(o.security(), o.Peers[id])
		}
		listed = listed.With(protocol.Member{Node: id, Address: o.Peers[id]})
	}
	if err == nil {
		err = listed.Check()
	}
	if err == nil && o.Peers[o.Node] == "" {
		err = fmt.Errorf("node %d is not in the list of nodes %q: add its address", o.Node, listed)
	}
	if err == nil && o.URL != "" {
		err = CheckURL(o.URL)
	}
	if err == nil {
		err = units.Check(o.Store) // The node opens its store in the background.
	}
	if err != nil {
		return fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	return nil
}

func checkPeer(s transport.Security, address string) error {
	if err := CheckAddress(address); err != nil {
		return err
	}
	return s.CheckAddress(address)
}

// Open listens for the other nodes, and opens the directory. It closes o.Listener after an error.
func Open(dir string, o Options, g Guest) (*Member, error) {
	t, err := o.listen()
	if err != nil {
		if o.Listener != nil {
			err = errors.Join(err, o.Listener.Close())
		}
		return nil, err
	}
	m := &Member{transport: t, security: o.security(), url: o.URL, logger: o.Store.Logger}
	logger := m.Logger()
	m.node, err = node.Open(dir, node.Options{
		Node: o.Node, Peers: maps.Clone(o.Peers), Transport: t, Store: o.Store, Version: version.String(), Info: g.Info, Answer: g.Answer,
		Timers:             g.Timers,
		Events:             func(e node.Event) { logger.Log(context.Background(), e.Level(), e.String()) },
		CopyBytesPerSecond: o.CopyBytesPerSecond, FreeBytesMin: o.FreeBytesMin, BufferBytes: o.BufferBytes, URL: strings.TrimRight(o.URL, "/"),
	})
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return m, nil
}

// listen returns the transport. It sets o.Listener if that is nil.
func (o *Options) listen() (*transport.Transport, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Listener == nil {
		l, err := net.Listen("tcp", o.Peers[o.Node])
		if err != nil {
			return nil, fmt.Errorf("the address of node %d in the list of nodes must be free, and of this machine: %w", o.Node, err)
		}
		o.Listener = l
	}
	t, err := transport.New(transport.Options{Security: o.security(), Listener: o.Listener, Peers: slices.Collect(maps.Values(o.Peers)),
		QueueBytes: node.SendQueueBytes(o.BufferBytes), Logger: o.Store.Logger})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	return t, nil
}

// Node returns the node. Add and Close are those of the Member.
func (m *Member) Node() *node.Node { return m.node }

// URL returns Options.URL.
func (m *Member) URL() string { return m.url }

// Logger returns the logger of the store, or one that discards its input.
func (m *Member) Logger() *slog.Logger { return cmp.Or(m.logger, slog.New(slog.DiscardHandler)) }

// Add adds a node, if this one may dial its address.
func (m *Member) Add(ctx context.Context, id int32, address string, standby bool) error {
	if err := checkPeer(m.security, address); err != nil {
		return fmt.Errorf("%w: %w", node.ErrRefused, err)
	}
	if standby {
		return m.node.AddStandby(ctx, id, address)
	}
	return m.node.Add(ctx, id, address)
}

// Close closes the node, and then its connections.
func (m *Member) Close(ctx context.Context) error {
	ctx, cancel := wait.WithGrace(ctx)
	defer cancel()
	return errors.Join(m.node.Close(ctx), m.transport.Close())
}
