package client

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/oauth2/clientcredentials"

	"github.com/oncelog/oncelog/internal/test/openid"
)

// direct passes requests to a handler without a network, so that tests can use the clock of synctest.
type direct struct{ http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r.Clone(r.Context()))
	return w.Result(), r.Context().Err()
}

func grantOf(provider http.Handler) *grant {
	return newGrant(clientcredentials.Config{ClientID: "billing", ClientSecret: openid.Secret, TokenURL: openid.Issuer + openid.TokenPath}, direct{provider})
}

// TestGrant_Renews: a command that runs for long gets new tokens in time, and bridges an outage with the last one.
func TestGrant_Renews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		g, last := grantOf(p), ""
		for i, c := range []struct {
			after time.Duration
			down  bool
			want  string
		}{
			{0, false, "new"}, {29 * time.Minute, false, "same"}, {2 * time.Minute, false, "new"},
			{59 * time.Minute, true, "same"}, {2 * time.Minute, true, "error"}, {0, false, "new"},
		} {
			time.Sleep(c.after)
			p.Down.Store(c.down)
			token, err := g.token(t.Context())
			got := map[bool]string{true: "same", false: "new"}[token == last]
			if err != nil {
				got = "error"
			} else {
				last = token
			}
			if got != c.want {
				t.Errorf("step %d: %s, %v, want %s", i, got, err, c.want)
			}
		}
	})
}

func TestGrant_ProviderFails(t *testing.T) {
	for want, fault := range map[string]http.HandlerFunc{
		"deadline exceeded": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"HTTP status 307": func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Host != "login.example" {
				t.Error("the secret followed a redirect")
			}
			http.Redirect(w, r, "https://other.example/", http.StatusTemporaryRedirect)
		},
		"HTTP status 500": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, openid.Secret, 500) },
		"no access token": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>" + openid.Secret)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := grantOf(fault).token(t.Context()); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), openid.Secret) {
				t.Errorf("%v, want %s", err, want)
			}
		})
	}
}
