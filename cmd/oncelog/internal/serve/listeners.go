package serve

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// endpoint is an element of Kafka's listeners, such as SASL_SSL://log1.example:9093.
type endpoint struct{ name, address string }

// endpoints reads a list of endpoints. Without a name, an address is PLAINTEXT.
func (c *configuration) endpoints(property string) (list []endpoint, err error) {
	for _, text := range c.List(property, ",") {
		name, address, found := strings.Cut(text, "://")
		if !found {
			name, address = "PLAINTEXT", text
		}
		if slices.ContainsFunc(list, func(e endpoint) bool { return e.name == name && found }) {
			return nil, c.Invalid(property, "each name once")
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
	for _, pair := range c.List("listener.security.protocol.map", ",") {
		name, protocol, _ := strings.Cut(pair, ":")
		protocols[name] = protocol
	}
	controllers := c.List("controller.listener.names", ",")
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
			if a.name == e.name || len(advertised) == 1 && c.From["advertised.listeners"] != "" {
				l.Advertise = a.address
			}
		}
		if host, _, err := net.SplitHostPort(l.Advertise); err == nil && net.ParseIP(host).IsUnspecified() && host != "" {
			return nil, c.Invalid("advertised.listeners", "an address that clients can reach")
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
		all := c.Get(property)
		if own := c.Get("listener.name." + strings.ToLower(name) + "." + property); own != "" {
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
	pair, err := settings.KeyStore(get)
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
	config.ClientCAs, err = settings.TrustStore(get)
	return config, err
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

// jaasUsers returns the passwords in Kafka's configuration of the mechanism PLAIN.
func jaasUsers(text string) map[string]string { return settings.JAASOptions(text, "user_") }
