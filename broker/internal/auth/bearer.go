package auth

import (
	"errors"
	"strings"

	"github.com/oncelog/oncelog/broker/internal/bearer"
)

// bearerMechanism is OAUTHBEARER (RFC 7628). A valid token takes one message. An invalid one is answered with
// bearerFailure, which the client acknowledges with a second message, and only that message fails.
type bearerMechanism struct {
	realm   Realm
	refused bool
}

// bearerFailure is all that a client learns about an invalid token, as with Kafka. The log has the reason.
const bearerFailure = `{"status":"invalid_token"}`

var errBearerMessage = errors.New("malformed OAUTHBEARER message")

func (b *bearerMechanism) Step(message []byte) (Progress, error) {
	if b.refused {
		return Progress{}, errors.New(bearerFailure)
	}
	token, actsFor, ok := parseBearer(string(message))
	if !ok {
		return Progress{}, errBearerMessage
	}
	id, err := b.realm.Token(token)
	switch {
	case errors.Is(err, bearer.ErrUnavailable):
		return Progress{}, err
	case err != nil:
		b.refused = true
		return Progress{Answer: []byte(bearerFailure), User: id.Subject, Refusal: err}, nil
	case actsFor != "" && actsFor != id.Subject:
		return Progress{User: id.Subject}, errors.New("the authorization id is not the subject of the token")
	}
	return Progress{User: id.Subject, Done: true, Expires: id.Expires}, nil
}

// separator ends each part of the client's message.
const separator = "\x01"

var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")

// parseBearer returns the token and the authorization id of the client's first message. Like Kafka's validator, it
// accepts and ignores all other pairs, which are called extensions.
//
//	"n," ["a=" id] "," separator {key "=" value separator} separator
func parseBearer(message string) (token, actsFor string, ok bool) {
	header, pairs, _ := strings.Cut(message, ","+separator)
	if header != "n," {
		if actsFor, ok = strings.CutPrefix(header, "n,a="); !ok || actsFor == "" || strings.Contains(actsFor, ",") {
			return "", "", false
		}
	}
	if pairs, ok = strings.CutSuffix(pairs, separator+separator); !ok {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, separator) {
		key, value, _ := strings.Cut(pair, "=")
		if !consistsOf(key, isLetter) || !consistsOf(value, isValueCharacter) {
			return "", "", false
		}
		if key != "auth" {
			continue
		}
		scheme, rest, _ := strings.Cut(value, " ")
		if token != "" || !strings.EqualFold(scheme, "Bearer") {
			return "", "", false
		}
		token = strings.TrimLeft(rest, " ")
	}
	return token, saslName.Replace(actsFor), token != ""
}

// consistsOf reports whether a text is not empty, and has only allowed characters.
func consistsOf(text string, allowed func(rune) bool) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return !allowed(r) })
}

func isLetter(r rune) bool { return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' }

func isValueCharacter(r rune) bool {
	return r >= ' ' && r <= '~' || r == '\t' || r == '\r' || r == '\n'
}
