package bearer

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/oncelog/oncelog/internal/test/openid"
)

// direct passes requests to a handler without a network, so that tests can use the clock of synctest.
type direct struct{ http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	return w.Result(), r.Context().Err()
}

func optionsFor(provider http.Handler) Options {
	return Options{KeysURL: openid.Issuer + openid.KeysPath, Transport: direct{provider}, Issuer: openid.Issuer, Audiences: []string{"other", openid.Audience}}
}

// running is a validator whose goroutine runs.
type running struct {
	*Validator
	t    *testing.T
	log  bytes.Buffer // read it after stop
	stop func()
}

func run(t *testing.T, o Options, saved SavedKeys) *running {
	t.Helper()
	mustSucceed(t, o.Validate())
	v, err := New(o)
	mustSucceed(t, err)
	r := &running{Validator: v, t: t}
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() { v.Run(ctx, slog.New(slog.NewTextHandler(&r.log, nil)), saved) })
	r.stop = func() { cancel(); work.Wait() }
	t.Cleanup(r.stop)
	return r
}

// expect requires a result for a token, and that the error has no part of the token.
func (r *running) expect(what, token string, want error) {
	r.t.Helper()
	_, err := r.Validate(r.t.Context(), token)
	if !errors.Is(err, want) {
		r.t.Errorf("%s: %v, want %v", what, err, want)
	}
	for part := range strings.SplitSeq(token, ".") {
		if err != nil && len(part) > 8 && strings.Contains(err.Error(), part[:8]) {
			r.t.Errorf("%s: the error has a part of the token: %v", what, err)
		}
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func encoded(value any) string {
	text, _ := json.Marshal(value)
	return base64.RawURLEncoding.EncodeToString(text)
}

// rsaKey is shared, because it takes long to make.
var rsaKey = sync.OnceValue(func() openid.Key { return openid.NewKey("RS256") })

func TestValidate_Claims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, now := openid.New("ES256"), time.Now().Unix()
		v := run(t, optionsFor(p), SavedKeys{})
		for name, c := range map[string]struct {
			changes openid.Claims
			want    error
		}{
			"valid":                   {nil, nil},
			"one of two audiences":    {openid.Claims{"aud": []string{"mail", "kafka"}}, nil},
			"other audience":          {openid.Claims{"aud": []string{"mail", "Kafka"}}, errAudience},
			"no audience":             {openid.Claims{"aud": nil}, errAudience},
			"audience in upper case":  {openid.Claims{"aud": nil, "AUD": "kafka"}, errAudience},
			"other issuer":            {openid.Claims{"iss": openid.Issuer + "/"}, errIssuer},
			"no issuer":               {openid.Claims{"iss": nil}, errIssuer},
			"expired within the skew": {openid.Claims{"exp": now - 29}, nil},
			"expired":                 {openid.Claims{"exp": now - 30}, errExpired},
			"expired in 1970":         {openid.Claims{"exp": 0}, errExpired},
			"no expiry":               {openid.Claims{"exp": nil}, errClaim},
			"expiry as text":          {openid.Claims{"exp": "never"}, errMalformed},
			"expiry that overflows":   {openid.Claims{"exp": 1e30}, errMalformed},
			"early within the skew":   {openid.Claims{"nbf": now + 30}, nil},
			"early":                   {openid.Claims{"nbf": now + 31}, errEarly},
			"no time of issue":        {openid.Claims{"iat": nil}, errClaim},
			"no subject":              {openid.Claims{"sub": nil}, errClaim},
			"empty subject":           {openid.Claims{"sub": ""}, errClaim},
			"subject with a space":    {openid.Claims{"sub": " admin"}, errClaim},
			"number as subject":       {openid.Claims{"sub": 7}, errMalformed},
		} {
			v.expect(name, p.Token("alice", c.changes), c.want)
		}
		if n := p.KeyRequests.Load(); n != 1 {
			t.Errorf("tokens with a known key caused %d requests, want 1", n)
		}
	})
}

func TestValidate_Identity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, now := openid.New("ES256"), time.Now()
		o := optionsFor(p)
		o.SubjectClaim, o.ClockSkew = "client_id", 10*time.Second
		v := run(t, o, SavedKeys{})
		for exp, want := range map[int64]time.Duration{100: 100 * time.Second, -4: 6 * time.Second} {
			id, err := v.Validate(t.Context(), p.Token("0815", openid.Claims{"client_id": "billing", "exp": now.Unix() + exp}))
			if err != nil || id.Subject != "billing" || id.Expires.Sub(now) != want {
				t.Errorf("exp in %d s: %+v, %v, want billing for %v", exp, id, err, want)
			}
		}
		v.expect("without the claim", p.Token("billing", nil), errClaim)
		v.expect("beyond the skew", p.Token("0815", openid.Claims{"client_id": "billing", "exp": now.Unix() - 10}), errExpired)
	})
}

func TestValidate_Algorithms(t *testing.T) {
	keys := []openid.Key{openid.NewKey("ES256"), openid.NewKey("ES384"), openid.NewKey("ES512"), openid.NewKey("EdDSA")}
	for _, name := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"} {
		k := rsaKey()
		k.Algorithm, k.KeyID = name, name
		keys = append(keys, k)
	}
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		p.Publish(keys...)
		v, claims := run(t, optionsFor(p), SavedKeys{}), p.Claims("alice", nil)
		for _, k := range keys {
			v.expect(k.Algorithm, k.Sign(claims, nil), nil)
			k.KeyID = ""
			v.expect(k.Algorithm+" without a key id", k.Sign(claims, nil), nil)
		}
		for _, none := range []string{"none", "None", ""} {
			v.expect("algorithm "+none, encoded(openid.Claims{"alg": none, "kid": "RS256"})+"."+encoded(claims)+".", errAlgorithm)
		}
		public, err := x509.MarshalPKIXPublicKey(new(rsaKey()).Public().Key)
		mustSucceed(t, err)
		for _, name := range []string{"HS256", "HS384", "HS512"} {
			mac := openid.Key{Key: public, KeyID: "RS256", Algorithm: name}
			v.expect(name+" with the public key as the secret", mac.Sign(claims, nil), errAlgorithm)
		}
		other := rsaKey()
		other.Algorithm, other.KeyID = "PS256", "RS256"
		v.expect("another algorithm than the key's", other.Sign(claims, nil), nil)
	})
}

func TestValidate_Signature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		v, claims := run(t, optionsFor(p), SavedKeys{}), p.Claims("admin", nil)
		parts := strings.Split(p.Token("alice", nil), ".")
		v.expect("changed claims", parts[0]+"."+encoded(claims)+"."+parts[2], errSignature)
		v.expect("no signature", parts[0]+"."+parts[1]+".", errSignature)
		v.expect("two parts", parts[0]+"."+parts[1], errMalformed)
		v.expect("opaque token", "2YotnFZFEjr1zCsicMWpAA", errMalformed)
		v.expect("unknown critical field", p.Key().Sign(claims, openid.Claims{"crit": []string{"x"}, "x": 1}), errSignature)
		own := openid.NewKey("ES256")
		v.expect("own key in the header", own.Sign(claims, openid.Claims{"jwk": own.Public()}), errUnknownKey)
		own.KeyID = p.Key().KeyID
		v.expect("own key with the provider's id", own.Sign(claims, openid.Claims{"jwk": own.Public()}), errSignature)
		own.KeyID = ""
		v.expect("own key without an id", own.Sign(claims, nil), errUnknownKey)
	})
}

// TestKeys_Unusable: keys that cannot verify a signature safely are left out, and do not affect the others.
func TestKeys_Unusable(t *testing.T) {
	weak, err := rsa.GenerateKey(rand.Reader, 1024)
	mustSucceed(t, err)
	good, forEncryption := openid.NewKey("ES256"), openid.NewKey("ES256")
	forEncryption.Use = "enc"
	forWrapping, err := json.Marshal(new(openid.NewKey("ES256")).Public())
	mustSucceed(t, err)
	set, err := json.Marshal(map[string][]any{"keys": {
		jose.JSONWebKey{Key: []byte("0123456789abcdef0123456789abcdef"), KeyID: "symmetric"},
		jose.JSONWebKey{Key: &weak.PublicKey, KeyID: "weak"},
		forEncryption.Public(),
		json.RawMessage(`{"key_ops":["wrapKey"],` + string(forWrapping[1:])),
		openid.Claims{"kty": "future"}, openid.Claims{"kty": "RSA"}, 7, nil,
		good.JSONWebKey, // with its private part
	}})
	mustSucceed(t, err)
	if keys, _, err := parseKeys(set); err != nil || len(keys) != 1 || keys[0].KeyID != good.KeyID || !keys[0].IsPublic() {
		t.Errorf("%d keys, %v, want only the public part of the last one", len(keys), err)
	}
}

func FuzzValidate(f *testing.F) {
	p := openid.New("ES256")
	f.Add(p.Token("alice", nil), openid.KeySet(p.Key()))
	f.Add("e30.e30.", []byte(`{"keys":[{}]}`))
	f.Fuzz(func(_ *testing.T, token string, set []byte) {
		keys, _, _ := parseKeys(set)
		if signed, err := jose.ParseSignedCompact(token, algorithms); err == nil {
			_, _ = keys.verify(signed)
			_, _ = new(optionsFor(p).withDefaults()).checkClaims(signed.UnsafePayloadWithoutVerification(), time.Now())
		}
	})
}
