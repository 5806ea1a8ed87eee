package bearer

import (
	"crypto/rsa"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
)

// keySet has the public keys of a provider that can verify signatures.
type keySet []jose.JSONWebKey

const (
	rsaBitsMin    = 2048 // as RFC 7518 and Kafka require
	candidatesMax = 16   // keys that are tried for one token
)

var errNoKeySet = errors.New(`the content is not a JSON Web Key Set: want a JSON object with a list "keys"`)

// parseKeys reads a JSON Web Key Set. It leaves out the keys that it cannot use, as RFC 7517 asks. A set without
// keys is valid: with it, a provider revokes all tokens.
func parseKeys(content []byte) (keys keySet, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if json.Unmarshal(content, &set) != nil || set.Keys == nil {
		return nil, errNoKeySet
	}
	for _, text := range set.Keys {
		if key, usable := parseKey(text); usable {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// parseKey returns the public part of a key, and reports whether it is an asymmetric key for signatures.
func parseKey(text []byte) (key jose.JSONWebKey, usable bool) {
	var more struct {
		Operations []string `json:"key_ops"`
	}
	if key.UnmarshalJSON(text) != nil || json.Unmarshal(text, &more) != nil {
		return key, false
	}
	key = key.Public() // a symmetric key becomes invalid
	if public, isRSA := key.Key.(*rsa.PublicKey); !key.Valid() || isRSA && public.N.BitLen() < rsaBitsMin {
		return key, false
	}
	return key, (key.Use == "" || key.Use == "sig") && (more.Operations == nil || slices.Contains(more.Operations, "verify"))
}

// verify returns the payload of a token if one of the keys has signed it. A token without a key id may be from any
// key, so its error is always errUnknownKey.
func (s keySet) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	header, tried := signed.Signatures[0].Header, 0
	for _, key := range s {
		if header.KeyID != "" && key.KeyID != header.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		if payload, err := signed.Verify(key.Key); err == nil {
			return payload, nil
		}
		if tried++; tried == candidatesMax {
			break
		}
	}
	if tried == 0 || header.KeyID == "" {
		return nil, fmt.Errorf("%w: its key id is %.64q, and its algorithm %s", errUnknownKey, header.KeyID, header.Algorithm)
	}
	return nil, errSignature
}
