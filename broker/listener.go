package broker

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
)

// Listener is an address on which a Broker listens.
type Listener struct {
	// Name matters in a cluster: a client gets the addresses of the listeners with the name of its own.
	// Listeners without a name, or with one that repeats, are matched by protection and then by order.
	// A name also confirms a listener without a password on a store whose clients have had to authenticate.
	Name string
	// Address is a host and port; port 0 is a free one. "": a free port on 127.0.0.1.
	Address string
	// Open is an open listener to use instead of Address, such as one within the process. The
	// broker closes it. If it wraps TCP connections, they should keep the method CloseWrite, without
	// which clients may lose their last responses when the broker stops.
	Open net.Listener
	// Listen opens Address, once for each virtual broker, unless Open is set; nil: net.Listen.
	Listen func(network, address string) (net.Listener, error)
	// Advertise is the address that clients use after the first request, host or host:port. "":
	// that of Address, or where that has no host, the one to which the client connected.
	Advertise string

	// TLS encrypts the connections. If it verifies certificates of clients, the subject of the
	// certificate is the user, as in "User:CN=billing,O=Example".
	TLS *tls.Config
	// UserOf returns the name of the user, without "User:", for the subject of a certificate; nil: the
	// subject is the name. An error closes the connection. It is not called if the listener has SASL.
	UserOf func(subject string) (string, error)
	// SASL lists how clients can authenticate: MechanismPlain, MechanismSCRAM256, MechanismSCRAM512,
	// MechanismOAuthBearer. Until they have, they get nothing else. If it is empty, they need no password.
	SASL []string
	// OAuth says which tokens are valid. It must be set if and only if SASL has MechanismOAuthBearer.
	OAuth *OAuthOptions
	// Users has passwords by name that apply to this listener only, in addition to Options.Users. If it is
	// not nil, stored users cannot authenticate with PLAIN here, as with Kafka's PlainLoginModule.
	Users map[string]string
	// LoginMax replaces Options.LoginMax on this listener, unless it is 0.
	LoginMax time.Duration

	// ConnectionsMax limits the connections of this listener, in addition to Options.ConnectionsMax; 0: no limit.
	ConnectionsMax int
}

// Mechanisms with which clients authenticate. PLAIN sends the password as it is, and OAUTHBEARER the token: use TLS
// with them.
const (
	MechanismPlain    = "PLAIN"
	MechanismSCRAM256 = "SCRAM-SHA-256"
	MechanismSCRAM512 = "SCRAM-SHA-512"

	MechanismOAuthBearer = "OAUTHBEARER"
)

// validate returns an ErrInvalidOptions if the listener cannot work.
func (o *Listener) validate() error {
	if o.LoginMax < 0 || o.ConnectionsMax < 0 {
		return fmt.Errorf("%w: LoginMax or ConnectionsMax of a listener is negative", oncelog.ErrInvalidOptions)
	}
	if len(o.Users) > 0 && !slices.ContainsFunc(o.SASL, func(m string) bool { return m != MechanismOAuthBearer }) {
		return fmt.Errorf("%w: a listener has Users, and would not ask for their passwords: set SASL", oncelog.ErrInvalidOptions)
	}
	for _, m := range o.SASL {
		if auth.NewMechanism(m, auth.Realm{}) == nil {
			return fmt.Errorf("%w: there is no SASL mechanism %q, want PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER", oncelog.ErrInvalidOptions, m)
		}
	}
	return o.validateOAuth()
}

// protocol returns Kafka's name for how connections are protected.
func (o *Listener) protocol() string {
	name := "PLAINTEXT"
	if o.TLS != nil {
		name = "SSL"
	}
	if len(o.SASL) > 0 {
		name = "SASL_" + name
	}
	return name
}

// advertised returns the address that responses name for a broker. Its port is higher by some than
// the one that Advertise has.
func (o *Listener) advertised(listening net.Addr, higher int) (address, error) {
	_, listeningPort, err := net.SplitHostPort(listening.String())
	if err != nil {
		return address{}, err
	}
	host, port := o.Advertise, listeningPort
	if h, p, err := net.SplitHostPort(o.Advertise); err == nil && p != "" {
		host, port = h, p
	} else {
		higher = 0
		if err == nil {
			host = h
		}
	}
	if host == "" {
		if host, _, err = net.SplitHostPort(o.Address); err != nil {
			return address{}, err
		}
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			host = ""
		}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return address{}, fmt.Errorf("%w: Advertise is %q, want a host, or a host and a port number", oncelog.ErrInvalidOptions, o.Advertise)
	}
	return address{host, int32(number) + int32(higher)}, nil
}

// listener is an open Listener, or one of several for virtual brokers: each has a port of its own,
// because some clients know a broker by its address. All of them serve everything.
type listener struct {
	*entrance
	net   net.Listener
	nodes []address // of all brokers
	node  int       // index in nodes
}

// entrance is what the ports of one Listener share.
type entrance struct {
	Listener
	users  *auth.Passwords // of Listener.Users; nil if that is
	tokens *tokenCheck     // of Listener.OAuth; nil if that is
	key    string          // its name among the nodes of a cluster
	conns  int             // guarded by Broker.mu
}

// address is a host and port as clients get them. The host is "" if it depends on the
// connection.
type address struct {
	host string
	port int32
}

func (a address) String() string { return net.JoinHostPort(a.host, strconv.Itoa(int(a.port))) }

// listen opens all listeners, or none.
func listen(list []Listener, brokers int) (all []*listener, err error) {
	for _, o := range list {
		shared := &entrance{Listener: o}
		if o.Users != nil {
			if shared.users, err = auth.HashPasswords(o.Users); err != nil {
				return nil, errors.Join(err, closeAll(all))
			}
		}
		if shared.tokens, err = newTokenCheck(&o); err != nil {
			return nil, errors.Join(err, closeAll(all))
		}
		nodes := make([]address, brokers)
		for i := range nodes {
			l := &listener{entrance: shared, net: o.Open, nodes: nodes, node: i}
			if o.Open != nil && i > 0 { // there is one
				nodes[i] = nodes[0]
				continue
			}
			if l.net == nil {
				l.net, err = o.listenAt(i)
			}
			if err == nil {
				all = append(all, l)
				nodes[i], err = o.advertised(l.net.Addr(), i)
			}
			if err != nil {
				return nil, errors.Join(err, closeAll(all))
			}
		}
	}
	return all, nil
}

// listenAt listens on a port that is higher by some than that of Address, or on another free port.
func (o *Listener) listenAt(higher int) (net.Listener, error) {
	host, text, err := net.SplitHostPort(o.Address)
	if err != nil {
		return nil, err
	}
	if port, err := strconv.Atoi(text); err == nil && port > 0 {
		text = strconv.Itoa(port + higher)
	}
	if o.Listen != nil {
		return o.Listen("tcp", net.JoinHostPort(host, text))
	}
	return net.Listen("tcp", net.JoinHostPort(host, text))
}

// stopAccepting ends Accept. A listener of the network stays open.
func (l *listener) stopAccepting() {
	n, ok := l.net.(interface{ SetDeadline(time.Time) error })
	if !ok || n.SetDeadline(time.Unix(1, 0)) != nil {
		_ = l.net.Close() // it may be closed already
	}
}

// closeAll closes listeners, which may be closed already.
func closeAll(all []*listener) error {
	var errs []error
	for _, l := range all {
		if err := l.net.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
