package serve

import (
	"crypto/tls"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// javaTLS are the options of the Java machine that would make TLS stricter.
var javaTLS = []string{"java.security.properties", "jdk.tls.server.protocols", "jdk.tls.server.cipherSuites", "jdk.tls.namedGroups", "com.sun.net.ssl.checkRevocation"}

// tlsConfig reads Kafka's properties for TLS, and records the certificates.
func (s *serving) tlsConfig(of scope) *tls.Config {
	config := &tls.Config{}
	pair, _ := settings.KeyStore(of.get)
	if of.get("ssl.keystore.key").Text == "" && of.get("ssl.keystore.certificate.chain").Text == "" {
		file := &keyFile{name: of.get("ssl.keystore.location").Text, listener: of.name, passwords: settings.KeyPasswords(of.get), last: &pair}
		config.GetCertificate, s.certificates.files = file.certificate, append(s.certificates.files, file)
	} else {
		config.Certificates = []tls.Certificate{pair}
		s.certificates.add(admin.UseListener, of.name, keystore.Chain(&pair))
	}
	config.MinVersion, config.MaxVersion = versions(of.get("ssl.enabled.protocols"))
	settings.LimitCiphers(config, of.get("ssl.cipher.suites"))
	switch of.get("ssl.client.auth").Choice("none", "requested", "required") {
	case "requested":
		config.ClientAuth = tls.VerifyClientCertIfGiven
	case "required":
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	if config.ClientAuth != tls.NoClientCert {
		trusted := settings.TrustStore(of.get)
		config.ClientCAs = keystore.Pool(trusted)
		s.certificates.add(admin.UseTrustStore, of.name, trusted)
	}
	for _, name := range javaTLS {
		if v := of.all.Java(name); v.Text != "" && v.Text != "false" {
			v.Refuse(unsupported)
		}
	}
	return config
}

// versions returns the oldest and the newest version of TLS. Those before 1.2 are never used.
func versions(v settings.Value) (oldest, newest uint16) {
	var list []string
	for _, name := range v.List(",") {
		list = append(list, v.ChoicePart(name, "TLSv1.3", "TLSv1.2", "TLSv1.1", "TLSv1"))
	}
	switch older, newer := slices.Contains(list, "TLSv1.2"), slices.Contains(list, "TLSv1.3"); {
	case older && !newer:
		return tls.VersionTLS12, tls.VersionTLS12
	case newer && !older:
		return tls.VersionTLS13, 0
	case !older && len(list) > 0 && !slices.Contains(list, ""):
		v.Want("TLSv1.2 or TLSv1.3 in it")
	}
	return tls.VersionTLS12, 0
}

// checkClientAuth warns of an ssl.client.auth=required that counts for a listener with passwords.
// Kafka applies it there only with the name of the listener before it.
func checkClientAuth(of scope) {
	if v := of.get("ssl.client.auth"); of.protection() == encrypted|password|certificate && v.Name == "ssl.client.auth" {
		own := listenerPrefix + strings.ToLower(of.name) + "." + v.Name
		v.Warn("makes clients of the listener %s need a certificate besides their password: for Kafka's behaviour set %s=none", of.name, own)
	}
}
