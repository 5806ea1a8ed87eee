package transport

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
)

// trust decides which certificates are those of nodes, if each node has its own.
type trust struct {
	mu sync.Mutex // leaf
	// Guarded by mu.
	hosts    []string
	admitted map[*conn]*x509.Certificate // the open connections that others have dialled
}

// set replaces the hosts, and returns the connections whose certificates are for none of them.
func (t *trust) set(addresses []string) (revoked []*conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hosts = t.hosts[:0]
	for _, address := range addresses {
		t.hosts = append(t.hosts, hostOf(address))
	}
	for c, certificate := range t.admitted {
		if t.checkLocked(certificate) != nil {
			revoked = append(revoked, c)
		}
	}
	return revoked
}

// checkLocked returns an error unless a certificate is for the host of a node.
func (t *trust) checkLocked(certificate *x509.Certificate) error {
	for _, host := range t.hosts {
		if certificate.VerifyHostname(host) == nil {
			return nil
		}
	}
	return fmt.Errorf("the certificate of %.100q is for the host of no node: its node was removed, or it is a new node that must be added to this node's list", certificate.Subject)
}

// admit checks the dialler's certificate, and then remembers the connection until release is called.
func (t *trust) admit(c *conn, state tls.ConnectionState) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkLocked(state.PeerCertificates[0]); err != nil {
		return err
	}
	if t.admitted == nil {
		t.admitted = map[*conn]*x509.Certificate{}
	}
	t.admitted[c] = state.PeerCertificates[0]
	return nil
}

func (t *trust) release(c *conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.admitted, c)
}

// Trust implements protocol.Transport.
func (t *Transport) Trust(addresses []string) {
	for _, c := range t.trust.set(addresses) {
		_ = c.Close() // it may be closed already
	}
}
