package settings

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
)

// ClientTLS returns the configuration of a client. It trusts the authorities of the system, unless there is a
// trust store.
func ClientTLS(get Getter) *tls.Config {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	LimitCiphers(config, get("ssl.cipher.suites"))
	if get("ssl.truststore.location").Text+get("ssl.truststore.certificates").Text != "" {
		config.RootCAs = keystore.Pool(TrustStore(get))
	} else if info, err := os.Stat(get("ssl.ca.location").Text); err == nil && !info.IsDir() { // librdkafka's name for it
		config.RootCAs = keystore.Pool(TrustStore(func(name string) Value {
			return get(strings.Replace(name, "ssl.truststore.location", "ssl.ca.location", 1))
		}))
	}
	if v := get("ssl.endpoint.identification.algorithm"); v.Source != Absent && v.Text == "" {
		trustAnyName(config)
	}
	if get("ssl.keystore.location").Text+get("ssl.keystore.key").Text != "" {
		if pair, ok := KeyStore(get); ok {
			config.Certificates = []tls.Certificate{pair}
		}
	}
	return config
}

// trustAnyName makes a client check who has signed the broker's certificate, and not for which host.
func trustAnyName(config *tls.Config) {
	config.InsecureSkipVerify = true // the function below takes its place
	config.VerifyConnection = func(s tls.ConnectionState) error {
		o := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
		for _, c := range s.PeerCertificates[1:] {
			o.Intermediates.AddCert(c)
		}
		_, err := s.PeerCertificates[0].Verify(o)
		return err
	}
}
