package settings

import (
	"crypto/tls"
	"slices"
	"strings"
)

// LimitCiphers lets a configuration use only the suites of ssl.cipher.suites. It may narrow its
// versions of TLS: Go uses all suites of version 1.3 or none.
func LimitCiphers(config *tls.Config, v Value) {
	names := v.List(",")
	if len(names) == 0 {
		return
	}
	var older []uint16   // of TLS 1.2
	var lacking []string // of TLS 1.3
	listed := len(names)
	someNewer := false
	for _, suite := range tls.CipherSuites() {
		named, newer := slices.Contains(names, suite.Name), slices.Contains(suite.SupportedVersions, tls.VersionTLS13)
		switch {
		case newer && named:
			someNewer = true
		case newer:
			lacking = append(lacking, suite.Name)
		case named:
			older = append(older, suite.ID)
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == suite.Name })
	}
	for _, name := range names {
		if !strings.HasPrefix(name, "TLS_") && !strings.HasPrefix(name, "SSL_") || !v.Showable() {
			v.WantPart(name, "the name of a suite, such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")
			return
		}
	}
	hasOlder := len(older) > 0 && config.MinVersion < tls.VersionTLS13
	mayNewer := config.MaxVersion != tls.VersionTLS12
	const whole = "those of TLS 1.3 count only all together"
	switch hasNewer := mayNewer && len(lacking) == 0; {
	case len(names) == listed:
		v.Refuse("has only suites that are unknown or not safe: name one with ECDHE and GCM, or remove it")
	case !hasOlder && !hasNewer && mayNewer:
		v.Refuse("leaves no suite to use, as %s: add %s", whole, strings.Join(lacking, ", "))
	case !hasOlder && !hasNewer:
		v.Refuse("has no suite of TLS 1.2, the only version that is enabled")
	case !hasOlder:
		config.MinVersion = tls.VersionTLS13
	case !hasNewer:
		if config.MaxVersion = tls.VersionTLS12; someNewer && mayNewer {
			v.Warn("leaves only TLS 1.2, as %s: add %s", whole, strings.Join(lacking, ", "))
		}
	}
	if config.CipherSuites = older; len(names) > 0 {
		v.Warn("has suites that are unknown or not safe, and are not used: %s", strings.Join(names, ", "))
	}
}
