package protocol

import (
	"errors"
	"fmt"
	"strings"
)

// Errors of a Dialer that say nothing about whether a node runs at the address.
var (
	// ErrHandshake marks the errors of an address that answers, but not as a node that accepts this one.
	ErrHandshake = errors.New("no node of this cluster answers")
	// ErrUnprotected is returned for an address that other machines reach, if there is no key.
	ErrUnprotected = errors.New("without a key only loopback addresses are used")
)

// RefusedError is the reason that the other side gave for closing a connection.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return fmt.Sprintf("it refuses this node: %.300q", e.Reason) }

// predecessorNotice names a cluster at the start of a refusal. Other nodes search for it, so it must never change.
const predecessorNotice = "it succeeds the cluster %x; "

// NoticeOf returns the text with which a cluster begins its refusals of certificates.
func NoticeOf(predecessors []Founding) string {
	var notice strings.Builder
	for _, id := range predecessors {
		fmt.Fprintf(&notice, predecessorNotice, id)
	}
	return notice.String()
}

// Succeeds reports whether an error is the refusal of a node that names a cluster as its predecessor. It ignores all
// that follows the notice, because that may quote a certificate.
func Succeeds(err error, cluster Founding) bool {
	refused, isRefusal := errors.AsType[*RefusedError](err)
	if !isRefusal {
		return false
	}
	notice, _, _ := strings.Cut(refused.Reason, `"`)
	return strings.Contains(notice, NoticeOf([]Founding{cluster}))
}
