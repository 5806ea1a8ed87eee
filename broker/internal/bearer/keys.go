package bearer

import (
	"crypto/rsa"
	"fmt"

	"github.com/go-jose/go-jose/v4"
)

// keySet has the public keys of a provider that can verify signatures.
type keySet []jose.JSONWebKey

const candidatesMax = 16 // keys that are tried for one token

// verify returns the payload of a token if one of the keys has signed it. A token without a key id may be from any
// key, so its error is always errUnknownKey.
//
// As in Kafka, the alg of an RSA key only chooses among several candidates. That does not help to forge a token, because
// each accepted algorithm needs the private key.
func (s keySet) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	header, tried, hint := signed.Signatures[0].Header, 0, ""
	ambiguous := s.countRSA(header.KeyID) > 1
	for _, key := range s {
		if !hasID(key, header.KeyID) {
			continue
		}
		if key.Algorithm != "" && key.Algorithm != header.Algorithm && ambiguous {
			if header.KeyID != "" {
				hint = ", but that key is for " + key.Algorithm + "; correct or remove its alg in the key set"
			}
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
		return nil, fmt.Errorf("%w: its key id is %.64q, and its algorithm %s%s", errUnknownKey, header.KeyID, header.Algorithm, hint)
	}
	return nil, errSignature
}

// hasID reports whether a key matches the key id of a token, which may be empty.
func hasID(key jose.JSONWebKey, id string) bool { return id == "" || key.KeyID == id }

// countRSA returns the number of RSA keys that match the key id of a token.
func (s keySet) countRSA(id string) (n int) {
	for _, key := range s {
		if _, isRSA := key.Key.(*rsa.PublicKey); isRSA && hasID(key, id) {
			n++
		}
	}
	return n
}
