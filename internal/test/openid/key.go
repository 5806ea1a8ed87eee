package openid

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"

	"github.com/go-jose/go-jose/v4"
)

// Key signs tokens.
type Key struct{ jose.JSONWebKey }

// Claims are the claims of a token, or the extra fields of its header.
type Claims map[string]any

// NewKey returns a random key with a random id for an asymmetric algorithm, such as "RS256".
func NewKey(algorithm string) Key {
	curves := map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}
	k := Key{jose.JSONWebKey{KeyID: rand.Text(), Algorithm: algorithm, Use: "sig"}}
	switch {
	case curves[algorithm] != nil:
		k.Key = must(ecdsa.GenerateKey(curves[algorithm], rand.Reader))
	case algorithm == "EdDSA":
		seed := make([]byte, ed25519.SeedSize)
		must(rand.Read(seed))
		k.Key = ed25519.NewKeyFromSeed(seed)
	default:
		k.Key = must(rsa.GenerateKey(rand.Reader, 2048))
	}
	return k
}

// Sign returns a token. header may be nil.
func (k Key) Sign(claims, header Claims) string {
	o := new(jose.SignerOptions).WithType("JWT")
	for name, value := range header {
		o = o.WithHeader(jose.HeaderKey(name), value)
	}
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(k.Algorithm), Key: k.JSONWebKey}, o))
	return must(must(signer.Sign(must(json.Marshal(claims)))).CompactSerialize())
}

// KeySet returns a JSON Web Key Set with the public parts of keys.
func KeySet(keys ...Key) []byte {
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	for _, k := range keys {
		set.Keys = append(set.Keys, k.Public())
	}
	return must(json.Marshal(set))
}

// must panics at an error, which only a mistake in a test can cause.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
