package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Security says how connections are protected. With the zero value only loopback is used.
type Security struct {
	// TLS has this node's certificate, and in RootCAs the authorities of the others. With
	// ServerName all certificates are for that name; without it each is for its node's host.
	TLS *tls.Config
	// Plaintext permits other addresses than loopback without TLS.
	Plaintext bool
}

// Validate returns an error for settings that would not verify both sides.
func (s Security) Validate() error {
	switch c := s.TLS; {
	case c == nil:
	case s.Plaintext:
		return errors.New("there is a key, and plaintext is set too: choose one")
	case c.InsecureSkipVerify || c.GetConfigForClient != nil:
		return errors.New("TLS has InsecureSkipVerify or GetConfigForClient, with which nodes may not be verified")
	case c.RootCAs == nil:
		return errors.New("TLS has no RootCAs: name the authorities of the nodes")
	case len(c.Certificates) == 0 && (c.GetCertificate == nil || c.GetClientCertificate == nil):
		return errors.New("TLS has no certificate for this node")
	case c.MaxVersion != 0 && c.MaxVersion < tls.VersionTLS13:
		return errors.New("TLS has a MaxVersion below 1.3, which nodes use")
	}
	return nil
}

// CheckAddress returns a protocol.ErrUnprotected if an address must not be used with these settings.
func (s Security) CheckAddress(address string) error {
	host := hostOf(address)
	ip, err := netip.ParseAddr(host)
	if s.TLS != nil || s.Plaintext || strings.EqualFold(host, "localhost") || err == nil && ip.Unmap().IsLoopback() {
		return nil
	}
	return fmt.Errorf("%w, and %s is none: give all nodes the file that 'oncelog cluster key' prints", protocol.ErrUnprotected, address)
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // an invalid address fails when it is dialled
	return host
}

// clientConfig returns the configuration for a connection to an address.
func (s Security) clientConfig(address string) *tls.Config {
	c := s.TLS.Clone()
	c.MinVersion = tls.VersionTLS13
	if c.ServerName == "" {
		c.ServerName = hostOf(address)
	}
	if c.GetClientCertificate == nil { // also if the other side names other authorities: its log then has the reason
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Certificates[0], nil }
	}
	return c
}

// serverConfig returns the configuration of the listener, or nil. An authority may also sign the
// certificates of Kafka's clients, so its signature alone does not make a node. Without a ServerName, trust.admit
// checks the host after the handshake, when the dialler can learn why it is refused.
func (s Security) serverConfig() *tls.Config {
	if s.TLS == nil {
		return nil
	}
	c := s.TLS.Clone()
	c.MinVersion, c.ClientAuth, c.SessionTicketsDisabled = tls.VersionTLS13, tls.RequireAndVerifyClientCert, true
	if c.ClientCAs == nil {
		c.ClientCAs = c.RootCAs
	}
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if more := s.TLS.VerifyConnection; more != nil {
			if err := more(state); err != nil {
				return err
			}
		}
		if c.ServerName != "" {
			return state.PeerCertificates[0].VerifyHostname(c.ServerName)
		}
		return nil
	}
	return c
}
