package keystore

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"software.sslmate.com/src/go-pkcs12"
)

// pairOfPKCS12 also returns the certificates of the file that are not in the chain.
func pairOfPKCS12(content []byte, password string) (pair tls.Certificate, others []*x509.Certificate, err error) {
	key, first, others, err := pkcs12.DecodeChain(content, password)
	if err != nil {
		return pair, nil, explained(err)
	}
	keyText, err := encodedKey(key)
	if err != nil {
		return pair, nil, err
	}
	// The file may have the certificates in any order.
	others = slices.Insert(others, 0, first)
	take := func(fits func(*x509.Certificate) bool) (c *x509.Certificate) {
		if i := slices.IndexFunc(others, fits); i >= 0 {
			c = others[i]
			others = slices.Delete(others, i, i+1)
		}
		return c
	}
	last := take(func(c *x509.Certificate) bool {
		pair, err = tls.X509KeyPair(encoded(kindCertificate, c.Raw), keyText)
		return err == nil
	})
	for last != nil && !bytes.Equal(last.RawIssuer, last.RawSubject) {
		issuer := last.RawIssuer
		if last = take(func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, issuer) }); last != nil {
			pair.Certificate = append(pair.Certificate, last.Raw)
		}
	}
	return pair, others, err
}

func trustedOfPKCS12(content []byte, password string) ([]*x509.Certificate, error) {
	list, err := pkcs12.DecodeTrustStore(content, password)
	if err == nil {
		return list, nil
	}
	pair, others, errPair := pairOfPKCS12(content, password) // it may be the key store too
	if errPair != nil {
		return nil, explained(err)
	}
	list, err = markedCertificates(content, password)
	if errors.Is(err, errLegacyCipher) {
		list, err = markedByOldJava(content, password, others), nil
	}
	if err != nil {
		return nil, fmt.Errorf("as PKCS12: %w", err)
	}
	return append(list, pair.Leaf), nil
}

// markedByOldJava returns the marked certificates of a file that only the library can decrypt. The library
// shows whether there is a mark, but not on which certificate. A file with a mark is from Java, which
// writes only the chain of the key and marked certificates.
func markedByOldJava(content []byte, password string, outsideChain []*x509.Certificate) []*x509.Certificate {
	//lint:ignore SA1019 only its error is used, which names an attribute that it does not know
	if _, err := pkcs12.ToPEM(content, password); err != nil && strings.Contains(err.Error(), oidTrustMark) {
		return outsideChain
	}
	return nil
}

// explained adds to an error of the library what to do.
func explained(err error) error {
	switch text := err.Error(); {
	case errors.Is(err, pkcs12.ErrIncorrectPassword):
		return errStorePassword
	case errors.Is(err, pkcs12.ErrDecryption):
		return errors.New("the key has another password than the store: in PKCS12 give both the same")
	case strings.Contains(text, "not marked as trusted"):
		return errors.New("its certificates are not marked as trusted, so that Java ignores them too: add them with keytool -importcert, or name a file in PEM")
	case strings.Contains(text, "error reading P12 data"):
		return errors.New("it is damaged, or not in PEM, PKCS12 or JKS; 'openssl x509 -inform der' makes PEM of a certificate in DER")
	case strings.Contains(text, "key missing"):
		return errors.New("it has no private key")
	case strings.Contains(text, "exactly one key"):
		return errSeveralKeys
	}
	return fmt.Errorf("as PKCS12: %w", err)
}
