// Package refusal has the errors with which the broker refuses a request. Each carries a Kafka error code.
package refusal

import (
	"errors"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// Error is an error for which only the Kafka protocol has a name.
type Error struct {
	Code errorcode.Code
	Text string

	limit Limit
}

// New returns an error that a response reports with this code and message.
func New(code errorcode.Code, text string) *Error { return &Error{Code: code, Text: text} }

func (e *Error) Error() string { return e.Text }

// CodeOf returns the error code of an Error, of an error of the store, or of nil.
func CodeOf(err error) errorcode.Code {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.Code
	}
	return errorcode.Of(err)
}
