package settings

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"regexp"
	"strings"
)

// KeyStore returns the private key and its certificates. It reports false after a problem.
func KeyStore(get Getter) (tls.Certificate, bool) {
	chain, _ := pemOf(get, "ssl.keystore", "ssl.keystore.certificate.chain")
	key, origin := pemOf(get, "ssl.keystore", "ssl.keystore.key")
	if chain == nil || key == nil {
		return tls.Certificate{}, false
	}
	pair, err := keyPair(chain, key)
	if err != nil {
		origin.Refuse("cannot be used: %v", err)
	}
	return pair, err == nil
}

// ReadKeyStore returns the private key and the certificates of a file.
func ReadKeyStore(file string) (tls.Certificate, error) {
	content, err := ReadFile(file)
	if err != nil {
		return tls.Certificate{}, err
	}
	return keyPair(content, content)
}

func keyPair(chain, key []byte) (tls.Certificate, error) {
	if bytes.Contains(key, []byte("ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return tls.Certificate{}, errors.New("the key is encrypted; decrypt it (openssl pkey -in FILE -out PLAIN) and protect the file by its permissions")
	}
	return tls.X509KeyPair(withLines(chain), withLines(key))
}

// TrustStore returns the certificates of the trusted authorities. After a problem there are none.
func TrustStore(get Getter) *x509.CertPool {
	pool := x509.NewCertPool()
	trusted, origin := pemOf(get, "ssl.truststore", "ssl.truststore.certificates")
	if trusted != nil && !pool.AppendCertsFromPEM(withLines(trusted)) {
		origin.Refuse("has no certificate in PEM")
	}
	return pool
}

// pemOf returns the text of a property, or of the file that a store names, and the property that it
// comes from. The text is nil after a problem.
func pemOf(get Getter, store, inline string) ([]byte, Value) {
	kind, file, text := get(store+".type"), get(store+".location"), get(inline)
	switch {
	case text.Text != "" || text.failed:
		return []byte(text.inImage()), text // a variable may have \n for its line breaks
	case file.Text == "":
		file.Refuse("is missing: name a file in PEM")
	case !strings.EqualFold(kind.Text, "PEM"):
		file.Refuse("needs %s.type=PEM; convert another store: openssl pkcs12 -in STORE -nodes -out store.pem", store)
	default:
		content, err := ReadFile(file.Text)
		if err == nil {
			return content, file
		}
		file.Refuse("cannot be read: %v", err)
	}
	return nil, file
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
