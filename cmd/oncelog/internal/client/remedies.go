package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// inProperties says where the settings of a connection are.
const inProperties = " in the file of --client-config, or in the profile"

// checkProtocol is the remedy for a port that does not answer as the client expects.
const checkProtocol = "Check that the port is one for Kafka's clients, and check security.protocol" + inProperties

// checkAdvertise is the remedy for a connection that fails after a broker has answered.
const checkAdvertise = "The broker has stopped, or it advertises an address that this machine cannot reach: check its --advertise"

// checkLeader names the other reason for which a first request gets no answer.
const checkLeader = "A node of a cluster also closes the connection until it has found a leader, which its /health shows"

// ExplainUnanswered is Explain for the failure of a command's first request, which always gets a remedy. A listener
// that wants TLS or a password may close the connection, reset it, or stay silent.
func (f *Flags) ExplainUnanswered(err error) error {
	_, isAnswer := errors.AsType[*kerr.Error](err)
	if err == nil || isAnswer || errors.Is(err, context.Canceled) || has[*url.Error](err) || f.remedy(err) != "" {
		return f.Explain(err)
	}
	return fmt.Errorf("%w\n%s. %s", err, checkProtocol, checkLeader)
}

// remedy returns what the user can do about a failed connection or a refusal by ACLs, or "" for other errors.
func (f *Flags) remedy(err error) string {
	network, isNetwork := errors.AsType[*net.OpError](err)
	isDial := isNetwork && network.Op == "dial"
	switch {
	case f.chosen == nil || has[*url.Error](err): // The provider of tokens has failed, and not the broker.
		return ""
	case isDenied(err):
		return "The ACLs do not allow this for " + f.chosen.user + ". An administrator can allow it: see 'oncelog acl add --help'"
	case has[x509.UnknownAuthorityError](err):
		return "Name the authority of the broker's certificate with ssl.truststore.location" + inProperties
	case has[x509.HostnameError](err):
		return "The host in " + f.chosen.serversOrigin + ", and the one that the broker advertises, must be in its certificate"
	case has[tls.RecordHeaderError](err), has[*kgo.ErrFirstReadEOF](err):
		return checkProtocol
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism):
		return "Check sasl.mechanism and the credentials" + inProperties
	case isDial && f.connected.Load():
		return checkAdvertise
	case isDial:
		return "Check the address in " + f.chosen.serversOrigin + ". If no broker runs there, start one: see 'oncelog serve --help'"
	}
	return ""
}

// has reports whether an error wraps one of the type E.
func has[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}

// isDenied reports whether an error is a refusal by ACLs.
func isDenied(err error) bool {
	denials := []error{kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed}
	return slices.ContainsFunc(denials, func(denial error) bool { return errors.Is(err, denial) })
}

// describeUser returns the user of a connection in words.
func (c *connection) describeUser() string {
	p := c.properties
	switch {
	case p == nil || Protocol(p) == "" || Protocol(p) == "PLAINTEXT":
		return "the user ANONYMOUS"
	case Protocol(p) == "SSL":
		return "the user of the client's certificate, or ANONYMOUS without one"
	case strings.EqualFold(cmp.Or(p.Get("sasl.mechanism").Text, p.Get("sasl.mechanisms").Text), "OAUTHBEARER"):
		return "the user of the token"
	}
	user, _ := credentials(p)
	return fmt.Sprintf("the user %q", user)
}

// Reworded returns an error with another text, such as the broker's message for an error code.
func Reworded(err error, text string) error { return &rewordedError{err, text} }

type rewordedError struct {
	cause error
	text  string
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }
