package broker

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/bearer"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// OAuthOptions says which tokens a Listener accepts with MechanismOAuthBearer. A token must be a JWT that the
// identity provider has signed with an RSA, ECDSA or Ed25519 key, and must have the claims exp and iat. Its subject
// is the user, and the client must authenticate again before the token expires.
type OAuthOptions struct {
	// KeysURL is the https or http URL of the provider's JSON Web Key Set, and KeysFile is a file with that set.
	// Exactly one of them must be set. The broker starts even if the URL does not answer. Start saves the latest
	// answer in the data directory, and uses it while the provider is down.
	KeysURL, KeysFile string
	// Transport requests KeysURL; nil: http.DefaultTransport.
	Transport http.RoundTripper

	// Issuer must equal the claim iss. It is required, unless AllowUnverifiedIssuer is set.
	Issuer string
	// Audiences must have a value of the claim aud. One is required, unless AllowUnverifiedAudience is set.
	Audiences []string
	// SubjectClaim is the claim with the name of the user; "": sub.
	SubjectClaim string
	// ClockSkew is the tolerance for the claims exp and nbf; 0: 30 s.
	ClockSkew time.Duration

	// Refresh is the time between two requests for the keys, and a removed key works until one succeeds;
	// 0: 1 h. A token with an unknown key causes an earlier request, at most one in 2 s. KeysFile is read at least
	// every second.
	Refresh time.Duration
	// RetryBackoff is the pause after a failed request; 0: 100 ms. It doubles up to RetryBackoffMax; 0: 10 s.
	RetryBackoff, RetryBackoffMax time.Duration

	// LoginMax replaces Listener.LoginMax for clients with tokens, unless it is 0.
	LoginMax time.Duration

	// AllowUnverifiedIssuer allows an empty Issuer, and AllowUnverifiedAudience allows empty Audiences. The claim
	// may then have any value or none, so a token that was issued for another tenant or service works here too.
	// As in Kafka, an Issuer or Audiences that are set are always verified.
	AllowUnverifiedIssuer, AllowUnverifiedAudience bool
}

// validateOAuth returns an ErrInvalidOptions unless the listener has both MechanismOAuthBearer and valid options
// for it, or neither.
func (o *Listener) validateOAuth() error {
	if slices.Contains(o.SASL, MechanismOAuthBearer) != (o.OAuth != nil) {
		return fmt.Errorf("%w: a listener needs both OAuth and OAUTHBEARER in SASL, or neither", oncelog.ErrInvalidOptions)
	}
	if o.OAuth == nil {
		return nil
	}
	if err := bearer.Options(*o.OAuth).Validate(); err != nil {
		return fmt.Errorf("%w: OAuth of a listener: %w", oncelog.ErrInvalidOptions, err)
	}
	return nil
}

// tokenCheck validates the tokens of one Listener.
type tokenCheck struct {
	*bearer.Validator
	loginMax time.Duration
	saved    bearer.SavedKeys
}

// newTokenCheck returns nil for a listener without OAuth.
func newTokenCheck(o *Listener) (*tokenCheck, error) {
	if o.OAuth == nil {
		return nil, nil
	}
	v, err := bearer.New(bearer.Options(*o.OAuth))
	if err != nil {
		return nil, err
	}
	return &tokenCheck{Validator: v, loginMax: cmp.Or(o.OAuth.LoginMax, o.LoginMax)}, nil
}

// withTokens returns one port of each Listener that has OAuth.
func withTokens(all []*listener) []*listener {
	return slices.DeleteFunc(slices.Clone(all), func(l *listener) bool { return l.node > 0 || l.tokens == nil })
}

// saveKeysIn makes the listeners save the keys from their URLs in a data directory. The name of a file depends on
// the URL, so that the keys of one provider never stand in for those of another.
func saveKeysIn(all []*listener, fsys oncelog.FS, dir string) {
	if fsys == nil {
		fsys = vfs.Machine()
	}
	for i, l := range withTokens(all) {
		if l.OAuth.KeysURL != "" {
			sum := sha256.Sum256([]byte(l.OAuth.KeysURL))
			l.tokens.saved = bearer.SavedKeys{FS: fsys, Path: filepath.Join(dir, fmt.Sprintf("%s%d.%x", layout.KeysPrefix, i, sum[:8]))}
		}
	}
}

// watchKeys keeps the keys of all identity providers current. The caller has locked the data directory.
func (b *Broker) watchKeys() {
	for _, l := range withTokens(b.listeners) {
		b.work.Go(func() { l.tokens.Run(b.stopping, b.logger, l.tokens.saved) }) // ends when the broker stops
	}
}
