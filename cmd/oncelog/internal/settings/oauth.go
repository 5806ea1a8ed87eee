package settings

import (
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
)

// OAuthPackage is the Java package of Kafka's classes for OAUTHBEARER, and OAuthModule is their login module.
const (
	OAuthPackage = "org.apache.kafka.common.security.oauthbearer."
	OAuthModule  = OAuthPackage + "OAuthBearerLoginModule"
)

// Option returns an option of the module that a value contains.
func (v Value) Option(m Module, name string) Value {
	text, found := m.Options[name]
	if !found {
		return Value{Name: name, of: v.of}
	}
	v.Name, v.Text = name, trim(text)
	return v
}

// Endpoint reads the URL of an identity provider's keys or tokens. It returns either an https or http URL, or the
// path of a file. Both are "" if the value is empty or wrong. No message has the URL, whose query may be a secret.
func (v Value) Endpoint() (web, file string) {
	if file, isFile := fileOf(v.Text); isFile || v.Text == "" {
		return "", file
	}
	u, err := url.Parse(v.Text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" {
		v.Refuse("has a wrong value, want a URL such as https://login.example/path or file:/path")
		return "", ""
	}
	if host := u.Hostname(); u.Scheme == "http" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		v.Warn("has no TLS, so others on the network can act as the identity provider: use https")
	}
	return v.Text, ""
}

// fileOf returns the path in a URL with the scheme file, which may be relative.
func fileOf(text string) (path string, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "file" || u.Host != "" && u.Host != "localhost" {
		return "", false
	}
	if path = u.Path; u.Opaque != "" {
		path, err = url.PathUnescape(u.Opaque)
	}
	if rest := strings.TrimPrefix(path, "/"); filepath.VolumeName(rest) != "" { // as in file:/C:/keys
		path = rest
	}
	return filepath.FromSlash(path), err == nil && path != ""
}

// FileURL returns the URL of an absolute path.
func FileURL(path string) string {
	return (&url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(path), "/")}).String()
}

// ProviderTransport returns the transport for requests to an identity provider. It uses the proxy in the variable
// HTTPS_PROXY, and the ssl.* settings from get. As in Kafka, the provider's certificate must always be for its host.
func ProviderTransport(get Getter) *http.Transport {
	config := ClientTLS(get)
	config.InsecureSkipVerify, config.VerifyConnection = false, nil
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
	}
}
