package serve

import (
	"crypto/tls"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// javaTLS are the options of the Java machine that would make TLS stricter.
var javaTLS = []string{"java.security.properties", "jdk.tls.server.protocols", "jdk.tls.server.cipherSuites", "jdk.tls.namedGroups", "com.sun.net.ssl.checkRevocation"}

// tlsConfig reads Kafka's properties for TLS.
func tlsConfig(of scope) *tls.Config {
	config := &tls.Config{}
	pair, _ := settings.KeyStore(of.get)
	if of.get("ssl.keystore.key").Text == "" && of.get("ssl.keystore.certificate.chain").Text == "" {
		config.GetCertificate = newest(of.get("ssl.keystore.location").Text, settings.KeyPasswords(of.get), &pair)
	} else {
		config.Certificates = []tls.Certificate{pair}
	}
	config.MinVersion, config.MaxVersion = versions(of.get("ssl.enabled.protocols"))
	settings.LimitCiphers(config, of.get("ssl.cipher.suites"))
	switch of.get("ssl.client.auth").Choice("none", "requested", "required") {
	case "requested":
		config.ClientAuth, config.ClientCAs = tls.VerifyClientCertIfGiven, settings.TrustStore(of.get)
	case "required":
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, settings.TrustStore(of.get)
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

// newest returns the certificate of a file for each new connection. A file that was replaced is read
// again; until it is complete the last certificate stays.
func newest(file string, passwords keystore.Passwords, last *tls.Certificate) func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	var mu sync.Mutex
	var read os.FileInfo
	return func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		info, err := os.Stat(file)
		if err != nil || read != nil && os.SameFile(info, read) && info.ModTime().Equal(read.ModTime()) {
			return last, nil
		}
		if pair, err := settings.ReadKeyStore(file, passwords); err == nil {
			last, read = &pair, info
		}
		return last, nil
	}
}
