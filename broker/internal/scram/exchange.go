package scram

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// Errors of an exchange.
var (
	ErrMalformed = errors.New("the message of the client is malformed")
	ErrDenied    = errors.New("wrong user or password")
)

// Exchange is one authentication. The zero value is not usable: call Begin.
type Exchange struct {
	User string // whom the client claims to be

	mechanism  Mechanism
	credential Credential
	nonce      string // of both sides
	messages   string // first message of the client without its beginning, and of the server
	binding    string // beginning of the first message, which the client repeats
}

// Begin reads the first message of a client. lookup returns the credential of a user; for a
// user that does not exist it should return one that fits no password, so that a client cannot
// find out who exists.
//
// Errors: ErrMalformed.
func Begin(m Mechanism, first []byte, lookup func(user string) Credential) (e *Exchange, answer []byte, err error) {
	binding, bare, err := splitFirst(string(first))
	if err != nil {
		return nil, nil, err
	}
	fields := strings.Split(bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") || len(fields[1]) == len("r=") {
		return nil, nil, fmt.Errorf("%w: it has no user or no nonce", ErrMalformed)
	}
	if err := checkExtensions(fields[2:]); err != nil {
		return nil, nil, err
	}
	user, err := decodeName(fields[0][len("n="):])
	if err != nil {
		return nil, nil, err
	}
	e = &Exchange{User: user, mechanism: m, credential: lookup(user), binding: binding}
	e.nonce = fields[1][len("r="):] + rand.Text()
	reply := fmt.Sprintf("r=%s,s=%s,i=%d", e.nonce, base64.StdEncoding.EncodeToString(e.credential.Salt), e.credential.Iterations)
	e.messages = bare + "," + reply
	return e, []byte(reply), nil
}

// checkExtensions returns an error for extensions that must not be ignored (RFC 5802, 5.1). With
// tokenauth=true the name is that of one of Kafka's delegation tokens, not of a user.
func checkExtensions(list []string) error {
	for _, text := range list {
		switch name, value, found := strings.Cut(text, "="); {
		case !found || name == "":
			return fmt.Errorf("%w: an extension has no name or no value", ErrMalformed)
		case name == "m":
			return fmt.Errorf("%w: mandatory extensions are not supported", ErrMalformed)
		case name == "tokenauth" && strings.EqualFold(value, "true"):
			return fmt.Errorf("%w: delegation tokens are not supported", ErrMalformed)
		}
	}
	return nil
}

// splitFirst splits the first message into its beginning, which is about channels and another
// user to act for, and the rest.
func splitFirst(first string) (binding, bare string, err error) {
	channel, rest, found := strings.Cut(first, ",")
	acts, bare, more := strings.Cut(rest, ",")
	switch {
	case !found || !more || channel != "n" && channel != "y":
		return "", "", fmt.Errorf("%w: it does not begin with n, or y,", ErrMalformed)
	case acts != "" && !strings.HasPrefix(bare, "n="+strings.TrimPrefix(acts, "a=")+","):
		return "", "", fmt.Errorf("%w: a user cannot act for another one", ErrMalformed)
	}
	return channel + "," + acts + ",", bare, nil
}

// decodeName decodes a user name: "," is written =2C, and "=" =3D.
func decodeName(s string) (string, error) {
	name := strings.ReplaceAll(strings.ReplaceAll(s, "=2C", ","), "=3D", "=")
	if strings.Count(s, "=") != strings.Count(s, "=2C")+strings.Count(s, "=3D") || name == "" {
		return "", fmt.Errorf("%w: the user name is empty or badly encoded", ErrMalformed)
	}
	return name, nil
}

// Finish reads the last message of the client. Without an error the client is the user, and
// the answer proves the server to it.
//
// Errors: ErrMalformed, ErrDenied.
func (e *Exchange) Finish(final []byte) (answer []byte, err error) {
	without, proofText, found := strings.Cut(string(final), ",p=")
	binding, rest, more := strings.Cut(without, ",")
	nonce, _, _ := strings.Cut(rest, ",") // extensions may follow
	proof, err := base64.StdEncoding.DecodeString(proofText)
	if !found || !more || err != nil || len(proof) != e.mechanism.size {
		return nil, fmt.Errorf("%w: it has no proof", ErrMalformed)
	}
	if binding != "c="+base64.StdEncoding.EncodeToString([]byte(e.binding)) || nonce != "r="+e.nonce {
		return nil, fmt.Errorf("%w: it does not belong to the first one", ErrMalformed)
	}
	messages := e.messages + "," + without
	signature := e.mechanism.mac(e.credential.StoredKey, messages)
	subtle.XORBytes(proof, proof, signature) // the key of the client
	if subtle.ConstantTimeCompare(e.mechanism.sum(proof), e.credential.StoredKey) != 1 {
		return nil, ErrDenied
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(e.mechanism.mac(e.credential.ServerKey, messages))), nil
}
