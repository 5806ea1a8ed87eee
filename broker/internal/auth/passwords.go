package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"

	"github.com/oncelog/oncelog/broker/internal/scram"
)

// credentials are those of one user, by mechanism.
type credentials map[string]scram.Credential

// passwords are the credentials of users, by name.
type passwords map[string]credentials

// Passwords are the hashed passwords of the broker's or of a listener's configuration. They never change.
type Passwords struct {
	byName passwords
	secret []byte // derives the credentials of users that do not exist
}

// HashPasswords hashes passwords, given by user name, for every SCRAM mechanism.
func HashPasswords(plain map[string]string) (*Passwords, error) {
	p := &Passwords{byName: passwords{}, secret: random(sha256.Size)}
	for name, password := range plain {
		p.byName[name] = credentials{}
		for _, m := range scramByNumber {
			c, err := m.New(password, random(sha256.Size), scram.IterationsMin)
			if err != nil {
				return nil, err
			}
			p.byName[name][m.Name] = c
		}
	}
	return p, nil
}

// decoy returns a credential that matches no password. Its salt stays the same for a name, so that a client
// cannot find out which users exist.
func (p *Passwords) decoy(name string, m scram.Mechanism) scram.Credential {
	h := hmac.New(sha256.New, p.secret)
	h.Write([]byte(m.Name + name))
	return scram.Credential{
		Salt: h.Sum(nil), Iterations: scram.IterationsMin, StoredKey: random(sha256.Size), ServerKey: p.secret,
	}
}

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}
