package keystore

import (
	"bytes"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	jks "github.com/pavlo-v-chernykh/keystore-go/v4"
	"golang.org/x/text/encoding/charmap"
)

var errSeveralKeys = errors.New("it has several keys: copy one into a store of its own, with keytool -importkeystore -srcalias")

// latin1 returns a password as the library takes it, with a byte for each character.
func latin1(password string) ([]byte, error) {
	b, err := charmap.ISO8859_1.NewEncoder().Bytes([]byte(password))
	if err != nil {
		return nil, errors.New("a password of JKS has a character beyond Latin-1: change it, or convert the store to PKCS12")
	}
	return b, nil
}

// digestSalt lies between the password and the entries in the input of the digest of a JKS file.
const digestSalt = "Mighty Aphrodite"

// loadJKS checks the digest of the file only if there is a password, as Java does.
func loadJKS(content []byte, password string) (jks.KeyStore, error) {
	store := jks.New(jks.WithOrderedAliases(), jks.WithCaseExactAliases())
	secret, err := latin1(password)
	if err != nil {
		return store, err
	}
	unread := bytes.NewReader(content)
	switch err := store.Load(unread, secret); {
	case err == nil:
		return store, nil
	case !strings.Contains(err.Error(), "invalid digest"):
		return store, fmt.Errorf("it is damaged, and cannot be read as JKS: %w", err)
	case password != "":
		return store, errStorePassword
	}
	// The library keeps no entry of a file with a wrong digest, so it gets the digest for the empty password.
	entries := content[:len(content)-unread.Len()-sha1.Size]
	digest := sha1.Sum(slices.Concat([]byte(digestSalt), entries))
	return store, store.Load(bytes.NewReader(slices.Concat(entries, digest[:])), nil)
}

func pairOfJKS(content []byte, passwords Passwords) (none tls.Certificate, _ error) {
	store, err := loadJKS(content, passwords.Store)
	if err != nil {
		return none, err
	}
	keys := slices.DeleteFunc(store.Aliases(), func(alias string) bool { return !store.IsPrivateKeyEntry(alias) })
	if len(keys) == 0 {
		return none, errors.New("it has no private key")
	} else if len(keys) > 1 {
		return none, errSeveralKeys
	}
	secret, err := latin1(passwords.Key)
	if err != nil {
		return none, err
	}
	entry, err := store.GetPrivateKeyEntry(keys[0], secret)
	if err != nil {
		return none, errKeyPassword
	}
	var chain []byte
	for _, c := range entry.CertificateChain {
		chain = append(chain, encoded(kindCertificate, c.Content)...)
	}
	return tls.X509KeyPair(chain, encoded(kindKey, entry.PrivateKey))
}

func trustedOfJKS(content []byte, password string) (list []*x509.Certificate, _ error) {
	store, err := loadJKS(content, password)
	if err != nil {
		return nil, err
	}
	for _, alias := range store.Aliases() {
		var der []byte
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			der = entry.Certificate.Content
		} else if chain, err := store.GetPrivateKeyEntryCertificateChain(alias); err == nil && len(chain) > 0 {
			der = chain[0].Content
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("its entry %.100q: %w; remove it with keytool -delete", alias, err)
		}
		list = append(list, c)
	}
	return list, nil
}
