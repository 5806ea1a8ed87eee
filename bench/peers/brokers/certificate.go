package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// certificate is a self-signed certificate that is made for one run.
type certificate struct {
	file   string      // has the key and the certificate, as PEM
	client *tls.Config // trusts only this certificate
}

// kafkaCipher gives Kafka the cipher that the servers in Go choose. Its own choice, AES-256, is slower.
const kafkaCipher = "ssl.cipher.suites=TLS_AES_128_GCM_SHA256\n"

func newCertificate(dir string) (*certificate, error) {
	const host = "localhost"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: host}, DNSNames: []string{host},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	signed, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	parsed, err := x509.ParseCertificate(signed)
	if err != nil {
		return nil, err
	}
	c := &certificate{file: filepath.Join(dir, "broker.pem"), client: &tls.Config{ServerName: host, RootCAs: x509.NewCertPool()}}
	c.client.RootCAs.AddCert(parsed)
	return c, os.WriteFile(c.file, slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})), 0o600)
}

// properties returns the lines with which oncelog and Kafka use the certificate.
func (c *certificate) properties() string {
	return "ssl.keystore.type=PEM\nssl.keystore.location=" + c.file + "\n"
}

// certify gives the brokers a certificate in dir, if a chosen workload needs one.
func certify(all []*broker, chosen []work, dir string) error {
	if !slices.Contains(workNames(chosen), tlsWork) {
		return nil
	}
	c, err := newCertificate(dir)
	for _, b := range all {
		b.certificate = c
	}
	return err
}
