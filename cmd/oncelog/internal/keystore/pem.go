package keystore

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/youmark/pkcs8"
)

func pairOfPEM(chain, key []byte, password string) (tls.Certificate, error) {
	if !bytes.Contains(key, []byte("-----BEGIN")) {
		return tls.Certificate{}, errors.New("it has no key in PEM, PKCS12 or JKS")
	}
	plain, err := decrypted(key, password)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(withLines(chain), plain)
}

// decrypted returns PEM in which the key of a text is not encrypted.
func decrypted(text []byte, password string) ([]byte, error) {
	for block, rest := pem.Decode(append(withLines(text), text...)); block != nil; block, rest = pem.Decode(rest) {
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
	return withLines(text), nil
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

// pemBlock matches a block of PEM, whatever has become of its line breaks.
var pemBlock = regexp.MustCompile(`-----BEGIN ([A-Z0-9 ]+)-----([A-Za-z0-9+/=\s]*)-----END [A-Z0-9 ]+-----`)

// withLines returns the blocks of PEM in a text, with line breaks. A file of properties joins
// continued lines.
func withLines(text []byte) (blocks []byte) {
	for _, found := range pemBlock.FindAllSubmatch(text, -1) {
		kind, content := string(found[1]), string(bytes.Join(bytes.Fields(found[2]), nil))
		blocks = append(blocks, "-----BEGIN "+kind+"-----\n"+content+"\n-----END "+kind+"-----\n"...)
	}
	return blocks
}
