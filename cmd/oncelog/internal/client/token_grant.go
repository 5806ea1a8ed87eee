package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// grant gets tokens from an identity provider with client credentials (RFC 6749, section 4.4). All connections of
// a command share its token. It is safe for concurrent use.
type grant struct {
	config clientcredentials.Config
	client *http.Client

	turn chan struct{} // has an element while a goroutine uses the fields below
	// Guarded by turn.
	latest           string
	renewAt, expires time.Time
}

const (
	grantMax = 10 * time.Second // for one request
	// unknownLifetime is assumed if the provider does not say when a token expires.
	unknownLifetime = 10 * time.Second
)

func newGrant(config clientcredentials.Config, transport http.RoundTripper) *grant {
	// A redirect would send the secret to another URL.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &grant{config: config, client: &http.Client{Transport: transport, CheckRedirect: stay}, turn: make(chan struct{}, 1)}
}

// token returns the latest token, or a new one after half of its lifetime. While the provider fails, it returns
// the latest token until that expires.
func (g *grant) token(ctx context.Context) (string, error) {
	if g.config.ClientSecret == "" {
		return "", fmt.Errorf("the client secret is missing: set the variable %s, or the property %s",
			settings.ClientSecretVariable, settings.ClientSecretProperty)
	}
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if time.Now().Before(g.renewAt) {
		return g.latest, nil
	}
	if err := g.renew(ctx); err != nil && !time.Now().Before(g.expires) {
		return "", err
	}
	return g.latest, nil
}

func (g *grant) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, g.client), grantMax)
	defer cancel()
	issued, err := g.config.Token(ctx)
	if err != nil {
		return fmt.Errorf("get a token from the identity provider: %s", g.reason(err))
	}
	token, err := tokenIn(issued.AccessToken, "the identity provider's answer")
	if err != nil {
		return err
	}
	now, lifetime := time.Now(), time.Until(issued.Expiry)
	if issued.Expiry.IsZero() {
		lifetime = unknownLifetime
	}
	g.latest, g.renewAt, g.expires = token, now.Add(lifetime/2), now.Add(lifetime)
	return nil
}

// errorCode matches the error codes of OAuth, such as invalid_client.
var errorCode = regexp.MustCompile(`^[a-z_]{1,40}$`)

// reason describes a failed request. It leaves out the URL and the provider's own text, which may repeat the secret.
func (g *grant) reason(err error) string {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err.Error()
	}
	refused, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return "its answer has no access token: check " + settings.TokenURLProperty
	}
	text := fmt.Sprint("HTTP status ", refused.Response.StatusCode)
	if code := refused.ErrorCode; errorCode.MatchString(code) && !strings.Contains(code, g.config.ClientSecret) {
		text += ", " + code
	}
	if refused.Response.StatusCode < http.StatusInternalServerError {
		text += ": check the URL, the client id, the secret and the scope"
	}
	return text
}
