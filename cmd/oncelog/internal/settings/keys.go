package settings

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"path"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// KeyStore returns the private key and its certificates. It reports false after a problem.
func KeyStore(get Getter) (tls.Certificate, bool) {
	chain, _ := contentOf(get, "ssl.keystore", "ssl.keystore.certificate.chain")
	key, origin := contentOf(get, "ssl.keystore", "ssl.keystore.key")
	passwords := KeyPasswords(get)
	if chain == nil || key == nil {
		return tls.Certificate{}, false
	}
	pair, err := keystore.Pair(chain, key, passwords)
	if err != nil {
		origin.Refuse("cannot be used: %v", err)
	}
	return pair, err == nil
}

// KeyPasswords returns the passwords of the key store.
func KeyPasswords(get Getter) keystore.Passwords {
	store := passwordOf(get, "ssl.keystore")
	return keystore.Passwords{Store: store, Key: cmp.Or(passwordOf(get, "ssl.key"), store)}
}

// ReadKeyStore returns the private key and the certificates of a file.
func ReadKeyStore(file string, passwords keystore.Passwords) (tls.Certificate, error) {
	content, err := ReadFile(file)
	if err != nil {
		return tls.Certificate{}, err
	}
	return keystore.Pair(content, content, passwords)
}

// TrustStore returns the certificates of the trusted authorities. After a problem there are none.
func TrustStore(get Getter) []*x509.Certificate {
	content, origin := contentOf(get, "ssl.truststore", "ssl.truststore.certificates")
	if content == nil {
		return nil
	}
	list, err := keystore.Trusted(content, passwordOf(get, "ssl.truststore"))
	if err != nil {
		origin.Refuse("cannot be used: %v", err)
	}
	return list
}

// passwordOf returns the password of a store or key. Kafka's images also take the name of a file that
// has it; one that is missing matters only if the password does.
func passwordOf(get Getter, of string) string {
	if v := get(of + ".password"); v.Text != "" {
		v.WarnOfEscapes()
		return v.Text
	}
	file := get(of + ".credentials")
	if file.Text == "" {
		return ""
	}
	content, err := ReadFile(path.Join(secretsDir, file.Text))
	if err != nil {
		file.Warn("names no file in %s that can be read", secretsDir)
	}
	return strings.TrimRight(string(textfile.Decode(content)), "\r\n")
}

// contentOf returns the text of a property, or the file that a store names, and the property that it
// comes from. The content is nil after a problem.
func contentOf(get Getter, store, inline string) ([]byte, Value) {
	kind, file, given := get(store+".type"), get(store+".location"), get(inline)
	switch {
	case given.Text != "" || given.failed:
		return []byte(given.inImage()), given // a variable may have \n for its line breaks
	case file.Text == "":
		file.Refuse("is missing: name a file in PEM, PKCS12 or JKS")
	case kind.Text != "" && kind.Choice("PEM", "PKCS12", "JKS") == "": // otherwise the content decides, as in Java
	default:
		content, err := ReadFile(file.Text)
		if err == nil {
			return content, file
		}
		file.Refuse("cannot be read: %v", err)
	}
	return nil, file
}
