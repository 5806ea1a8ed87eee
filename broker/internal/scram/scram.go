// Package scram is the server side of SCRAM (RFC 5802 and 7677), with which clients prove that
// they know a password without sending it.
//
// A Credential is what the server keeps of a password. It is enough to check a client, and not
// to be one. An Exchange is one authentication:
//
//	client: n,,n=USER,r=NONCE
//	server: r=NONCE+MORE,s=SALT,i=ITERATIONS
//	client: c=biws,r=NONCE+MORE,p=PROOF
//	server: v=SIGNATURE
package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"hash"
)

// Limits of iterations. More of them make it harder to find a password for a credential, and
// authentication slower.
const (
	IterationsMin = 4096
	IterationsMax = 16384
)

// Mechanism is a hash function with its name in SASL.
type Mechanism struct {
	Name string
	hash func() hash.Hash
	size int
}

// The mechanisms that Kafka has.
var (
	SHA256 = Mechanism{"SCRAM-SHA-256", sha256.New, sha256.Size}
	SHA512 = Mechanism{"SCRAM-SHA-512", sha512.New, sha512.Size}
)

// Credential is what a server keeps of a password.
type Credential struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	StoredKey  []byte `json:"stored_key"` // hash of the key with which a client makes its proof
	ServerKey  []byte `json:"server_key"`
}

// New returns the credential for a password.
func (m Mechanism) New(password string, salt []byte, iterations int) (Credential, error) {
	salted, err := pbkdf2.Key(m.hash, password, salt, iterations, m.size)
	if err != nil {
		return Credential{}, err
	}
	return m.FromSalted(salted, salt, iterations), nil
}

// FromSalted returns the credential for a password that the client has salted and hashed.
func (m Mechanism) FromSalted(salted, salt []byte, iterations int) Credential {
	return Credential{salt, iterations, m.sum(m.mac(salted, "Client Key")), m.mac(salted, "Server Key")}
}

// Matches reports whether a credential is for this password.
func (m Mechanism) Matches(c Credential, password string) bool {
	other, err := m.New(password, c.Salt, c.Iterations)
	return err == nil && subtle.ConstantTimeCompare(other.StoredKey, c.StoredKey) == 1
}

func (m Mechanism) sum(b []byte) []byte {
	h := m.hash()
	h.Write(b)
	return h.Sum(nil)
}

func (m Mechanism) mac(key []byte, text string) []byte {
	h := hmac.New(m.hash, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}
