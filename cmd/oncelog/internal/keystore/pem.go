package keystore

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/youmark/pkcs8"

	"github.com/oncelog/oncelog/internal/basics/textfile"
)

func pairOfPEM(chain, key []byte, password string) (tls.Certificate, error) {
	if key = textfile.Decode(key); !bytes.Contains(key, []byte("-----BEGIN")) {
		return tls.Certificate{}, errors.New("it has no key in PEM, PKCS12 or JKS")
	}
	plain, err := decrypted(key, password)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(textfile.PEM(chain), plain)
}

// decrypted returns PEM in which the key of a text is not encrypted.
func decrypted(saved []byte, password string) ([]byte, error) {
	for block, rest := pem.Decode(append(textfile.PEM(saved), saved...)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "ENCRYPTED PRIVATE KEY" {
			return decryptPKCS8(block.Bytes, password)
		}
		if block.Headers["DEK-Info"] != "" {
			//lint:ignore SA1019 the weakness needs a service that decrypts what others send
			der, err := x509.DecryptPEMBlock(block, []byte(password))
			if err != nil {
				return nil, errKeyPassword
			}
			return encoded(block.Type, der), nil
		}
	}
	return textfile.PEM(saved), nil
}

func decryptPKCS8(der []byte, password string) ([]byte, error) {
	key, err := pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
	if password == "" || err != nil && strings.Contains(err.Error(), "incorrect password") {
		return nil, errKeyPassword
	}
	if err != nil {
		return nil, fmt.Errorf("the encryption of the key is not supported (%w): convert it with openssl pkcs8 -topk8 -v2 aes256", err)
	}
	return encodedKey(key)
}

func encodedKey(key any) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return encoded(kindKey, der), err
}

// Kinds of blocks.
const (
	kindKey         = "PRIVATE KEY"
	kindCertificate = "CERTIFICATE"
)

func encoded(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Certificates returns the certificates in a text with PEM. Like crypto/x509, it skips those that it cannot parse.
func Certificates(saved []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(textfile.PEM(saved)); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); block.Type == kindCertificate && err == nil {
			list = append(list, c)
		}
	}
	return list
}
