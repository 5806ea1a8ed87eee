// Package keystore reads keys and certificates in the formats that Kafka takes: PEM, PKCS12 and JKS. The
// content decides which one it is. It does no I/O, and no error has a secret.
package keystore

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// Passwords open a key store.
type Passwords struct {
	Store string // of a file in PKCS12 or JKS
	Key   string // of a key in JKS or PEM
}

var (
	errStorePassword = errors.New("the password of the store is wrong or missing, or the file is damaged")
	errKeyPassword   = errors.New("the key is encrypted, and ssl.key.password is wrong or missing")
)

func isJKS(content []byte) bool { return bytes.HasPrefix(content, []byte{0xfe, 0xed, 0xfe, 0xed}) }

// isPKCS12 reports whether content begins as a long sequence of ASN.1, which no text does.
func isPKCS12(content []byte) bool {
	return len(content) > 1 && content[0] == 0x30 && content[1] >= 0x80 && content[1] <= 0x84
}

// Pair returns a private key with its chain of certificates. Only in PEM can these be two contents.
func Pair(chain, key []byte, passwords Passwords) (pair tls.Certificate, err error) {
	defer damaged(&err)
	switch {
	case isJKS(key):
		return pairOfJKS(key, passwords)
	case isPKCS12(key):
		pair, _, err = pairOfPKCS12(key, passwords.Store)
		return pair, err
	}
	return pairOfPEM(chain, key, passwords.Key)
}

// Chain returns the certificates of a pair, without those that cannot be parsed.
func Chain(pair *tls.Certificate) (list []*x509.Certificate) {
	for _, der := range pair.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil {
			list = append(list, c)
		}
	}
	return list
}

// Trusted returns the certificates of a trust store. As in Java, an entry with a key adds its own
// certificate and not the rest of its chain, and other certificates in PKCS12 must be marked as trusted.
func Trusted(content []byte, password string) (list []*x509.Certificate, err error) {
	defer damaged(&err)
	switch {
	case isJKS(content):
		list, err = trustedOfJKS(content, password)
	case isPKCS12(content):
		list, err = trustedOfPKCS12(content, password)
	default:
		list = Certificates(content)
	}
	if err == nil && len(list) == 0 {
		return nil, errors.New("it has no certificate in PEM, PKCS12 or JKS")
	}
	return list, err
}

// Pool returns a pool with these certificates. An empty pool trusts no certificate.
func Pool(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool
}

// damaged turns a panic into an error. The libraries pass lengths from the file on to block ciphers,
// which panic at a wrong one.
func damaged(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("it is damaged: %v", cause)
	}
}
