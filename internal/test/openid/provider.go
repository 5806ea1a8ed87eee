// Package openid is an OpenID provider for tests. It publishes its keys, and issues tokens for client credentials.
package openid

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// Values that all providers use.
const (
	Issuer    = "https://login.example"
	Audience  = "kafka"
	Secret    = "open-sesame" // of every client; the id of the client becomes the subject
	KeysPath  = "/keys"
	TokenPath = "/token"
)

// Provider is the HTTP handler of an OpenID provider. It is safe for concurrent use.
type Provider struct {
	URL string // set by Listen

	Down          atomic.Bool  // all requests get the status 503
	Lifetime      atomic.Int64 // of new tokens, in seconds
	KeyRequests   atomic.Int64
	TokenRequests atomic.Int64
	Scope         atomic.Value // the string of the latest request for a token

	mu   sync.Mutex
	keys []Key // the first one signs
}

// New returns a provider with one key, whose tokens are valid for an hour.
func New(algorithm string) *Provider {
	p := &Provider{keys: []Key{NewKey(algorithm)}}
	p.Lifetime.Store(3600)
	return p
}

// Listen serves the provider on a free port of the loopback interface, until stop is called.
func (p *Provider) Listen() (stop func()) {
	server := httptest.NewServer(p)
	p.URL = server.URL
	return server.Close
}

// Key returns the key that signs new tokens.
func (p *Provider) Key() Key {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.keys[0]
}

// Publish replaces all keys. The first one signs new tokens.
func (p *Provider) Publish(keys ...Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys = keys
}

// Claims returns the claims of a valid token, with changes. A change to nil removes a claim.
func (p *Provider) Claims(subject string, changes Claims) Claims {
	now := time.Now().Unix()
	claims := Claims{"iss": Issuer, "aud": Audience, "sub": subject, "iat": now, "exp": now + p.Lifetime.Load()}
	for name, value := range changes {
		if claims[name] = value; value == nil {
			delete(claims, name)
		}
	}
	return claims
}

// Token returns a signed token with the result of Claims.
func (p *Provider) Token(subject string, changes Claims) string {
	return p.Key().Sign(p.Claims(subject, changes), nil)
}

// ServeHTTP answers the requests for keys and tokens.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == KeysPath {
		p.KeyRequests.Add(1)
	}
	w.Header().Set("Content-Type", "application/json")
	switch {
	case p.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == KeysPath:
		p.mu.Lock()
		set := KeySet(p.keys...)
		p.mu.Unlock()
		_, _ = w.Write(set) // the client may be gone
	case r.URL.Path == TokenPath && r.Method == http.MethodPost:
		status, answer := p.grant(r)
		w.WriteHeader(status)
		_, _ = w.Write(must(json.Marshal(answer)))
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

// grant answers a request for a token (RFC 6749, section 4.4). Like some real providers, it repeats a wrong secret.
func (p *Provider) grant(r *http.Request) (status int, answer Claims) {
	p.TokenRequests.Add(1)
	p.Scope.Store(r.PostFormValue("scope"))
	client, secret, inHeader := r.BasicAuth()
	if client, _ = url.QueryUnescape(client); !inHeader {
		client, secret = r.PostFormValue("client_id"), r.PostFormValue("client_secret")
	}
	switch {
	case r.PostFormValue("grant_type") != "client_credentials":
		return http.StatusBadRequest, Claims{"error": "unsupported_grant_type"}
	case client == "" || secret != Secret:
		return http.StatusUnauthorized, Claims{"error": "invalid_client", "error_description": "wrong secret " + secret}
	}
	return http.StatusOK, Claims{"access_token": p.Token(client, nil), "token_type": "Bearer", "expires_in": p.Lifetime.Load()}
}
