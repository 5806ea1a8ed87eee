package settings

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// KeyStore returns the private key and its certificates.
func KeyStore(get func(string) string) (pair tls.Certificate, err error) {
	chain, err := pem(get, "ssl.keystore", "ssl.keystore.certificate.chain")
	if err != nil {
		return pair, err
	}
	key, err := pem(get, "ssl.keystore", "ssl.keystore.key")
	if err != nil {
		return pair, err
	}
	if get("ssl.key.password") != "" {
		return pair, errors.New("ssl.key.password: encrypted keys are not supported; protect the file by its permissions: openssl pkey -in FILE -out PLAIN")
	}
	pair, err = tls.X509KeyPair(chain, key)
	if err != nil {
		return pair, fmt.Errorf("ssl.keystore: %w", err)
	}
	return pair, nil
}

// TrustStore returns the certificates of the trusted authorities.
func TrustStore(get func(string) string) (*x509.CertPool, error) {
	trusted, err := pem(get, "ssl.truststore", "ssl.truststore.certificates")
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(trusted) {
		return nil, errors.New("ssl.truststore has no certificate")
	}
	return pool, nil
}

// pem returns the text of a property, or of the file that a store names.
func pem(get func(string) string, store, inline string) ([]byte, error) {
	kind, file, text := get(store+".type"), get(store+".location"), get(inline)
	get(store + ".password") // of other types
	switch {
	case text != "":
		return []byte(text), nil
	case file == "":
		return nil, fmt.Errorf("%s.location is missing: name a file in PEM", store)
	case kind != "PEM":
		return nil, fmt.Errorf("%s.type must be PEM; convert the store: openssl pkcs12 -in %s -nodes -out store.pem", store, file)
	}
	return os.ReadFile(file)
}
