package transport

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// sharedName is the name in the certificate that all nodes share.
const sharedName = "node.oncelog.invalid"

const certificateBlock = "CERTIFICATE"

// NewKey returns a private key and its certificate as PEM, for all nodes of one cluster. It does not
// expire, so that no clock can part a cluster.
func NewKey() ([]byte, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: fmt.Sprintf("oncelog cluster %x", public[:4])}, DNSNames: []string{sharedName},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, err
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: certificate})...), nil
}

// SharedKey returns the configuration for what NewKey returned. The first key and certificate are
// this node's. Further certificates are trusted too, so that nodes can change keys one by one.
func SharedKey(text []byte) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, fmt.Errorf("want a private key and its certificate, as 'oncelog cluster key' prints them: %w", err)
	}
	trusted := x509.NewCertPool()
	for _, der := range pair.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		if c.VerifyHostname(sharedName) != nil {
			return nil, fmt.Errorf("the certificate of %.100q is not from 'oncelog cluster key': name its authority in oncelog.cluster.ca", c.Subject)
		}
		trusted.AddCert(c)
	}
	pair.Certificate = pair.Certificate[:1]
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: trusted, ServerName: sharedName}, nil
}

// OwnKey returns the configuration for a node with a key and certificate of its own. Both arguments
// are PEM.
func OwnKey(text, authorities []byte) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, fmt.Errorf("want a private key and its certificate in PEM: %w", err)
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(authorities) {
		return nil, errors.New("the file of the authorities has no certificate in PEM")
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: trusted}, nil
}
