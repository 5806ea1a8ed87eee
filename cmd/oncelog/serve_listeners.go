package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/broker"
)

// endpoint is an element of Kafka's listeners, such as SASL_SSL://log1.example:9093.
type endpoint struct{ name, address string }

// endpoints reads a list of endpoints. Without a name, an address is PLAINTEXT.
func (c *configuration) endpoints(property string) (list []endpoint, err error) {
	for _, text := range c.list(property, ",") {
		name, address, found := strings.Cut(text, "://")
		if !found {
			name, address = "PLAINTEXT", text
		}
		if slices.ContainsFunc(list, func(e endpoint) bool { return e.name == name && found }) {
			return nil, c.invalid(property, "each name once")
		}
		list = append(list, endpoint{name, address})
	}
	return list, nil
}

// listeners returns where clients connect, and with which protection.
func (c *configuration) listeners() (list []broker.Listener, err error) {
	endpoints, err := c.endpoints("listeners")
	if err != nil {
		return nil, err
	}
	advertised, err := c.endpoints("advertised.listeners")
	if err != nil {
		return nil, err
	}
	protocols := map[string]string{}
	for _, pair := range c.list("listener.security.protocol.map", ",") {
		name, protocol, _ := strings.Cut(pair, ":")
		protocols[name] = protocol
	}
	controllers := c.list("controller.listener.names", ",")
	for _, e := range endpoints {
		if slices.Contains(controllers, e.name) { // there is no controller of its own
			continue
		}
		protocol := protocols[e.name]
		if protocol == "" {
			protocol = e.name
		}
		l := broker.Listener{Address: e.address}
		for _, a := range advertised {
			if a.name == e.name || len(advertised) == 1 && c.from["advertised.listeners"] != "" {
				l.Advertise = a.address
			}
		}
		if host, _, err := net.SplitHostPort(l.Advertise); err == nil && net.ParseIP(host).IsUnspecified() && host != "" {
			return nil, c.invalid("advertised.listeners", "an address that clients can reach")
		}
		if err := c.protect(&l, e.name, protocol); err != nil {
			return nil, fmt.Errorf("listener %s: %w", e.name, err)
		}
		list = append(list, l)
	}
	if len(list) == 0 {
		return nil, errors.New("there is no listener for clients")
	}
	return list, nil
}

// protect adds what a security protocol of Kafka has.
func (c *configuration) protect(l *broker.Listener, name, protocol string) (err error) {
	get := func(property string) string { // that of the listener comes first
		all := c.get(property)
		if own := c.get("listener.name." + strings.ToLower(name) + "." + property); own != "" {
			return own
		}
		return all
	}
	switch protocol {
	case "PLAINTEXT", "SASL_PLAINTEXT":
	case "SSL", "SASL_SSL":
		if l.TLS, err = tlsConfig(get); err != nil {
			return err
		}
	default:
		return fmt.Errorf("there is no security protocol %q, want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	}
	if strings.HasPrefix(protocol, "SASL") {
		for m := range strings.SplitSeq(get("sasl.enabled.mechanisms"), ",") {
			if m = strings.TrimSpace(m); m != "" {
				l.SASL = append(l.SASL, m)
			}
		}
		if len(l.SASL) == 0 {
			l.SASL = []string{broker.MechanismSCRAM512, broker.MechanismSCRAM256, broker.MechanismPlain}
		}
	}
	return nil
}

// tlsConfig reads Kafka's properties for TLS, with keys and certificates in PEM.
func tlsConfig(get func(string) string) (*tls.Config, error) {
	pair, err := keyStore(get)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	if get("ssl.keystore.key") == "" {
		config.Certificates, config.GetCertificate = nil, newest(get("ssl.keystore.location"), &pair)
	}
	if versions := get("ssl.enabled.protocols"); versions != "" && !strings.Contains(versions, "TLSv1.2") {
		config.MinVersion = tls.VersionTLS13
	}
	switch auth := get("ssl.client.auth"); auth {
	case "", "none":
		return config, nil
	case "requested":
		config.ClientAuth = tls.VerifyClientCertIfGiven
	case "required":
		config.ClientAuth = tls.RequireAndVerifyClientCert
	default:
		return nil, fmt.Errorf("ssl.client.auth is %q, want none, requested or required", auth)
	}
	config.ClientCAs, err = trustStore(get)
	return config, err
}

// keyStore returns the private key and its certificates.
func keyStore(get func(string) string) (pair tls.Certificate, err error) {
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

// trustStore returns the certificates of the trusted authorities.
func trustStore(get func(string) string) (*x509.CertPool, error) {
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

// newest returns the certificate of a file for each new connection. A file that was replaced is read
// again; until it is complete the last certificate stays.
func newest(file string, last *tls.Certificate) func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	var mu sync.Mutex
	var read os.FileInfo
	return func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		info, err := os.Stat(file)
		if err != nil || read != nil && os.SameFile(info, read) && info.ModTime().Equal(read.ModTime()) {
			return last, nil
		}
		if pair, err := tls.LoadX509KeyPair(file, file); err == nil {
			last, read = &pair, info
		}
		return last, nil
	}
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

// jaasOption is an option of a login module, such as user_alice="secret".
var jaasOption = regexp.MustCompile(`([^\s=]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s;"]+))`)

// jaasUsers returns the passwords in Kafka's configuration of the mechanism PLAIN.
func jaasUsers(text string) map[string]string { return jaasOptions(text, "user_") }

// jaasOptions returns the options whose names have a prefix, by the rest of the name.
func jaasOptions(text, prefix string) map[string]string {
	options := map[string]string{}
	for _, found := range jaasOption.FindAllStringSubmatch(text, -1) {
		if name, ok := strings.CutPrefix(found[1], prefix); ok && name != "" {
			options[name] = regexp.MustCompile(`\\(.)`).ReplaceAllString(found[2], "$1") + found[3]
		}
	}
	return options
}
