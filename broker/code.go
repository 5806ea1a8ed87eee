package broker

import (
	"errors"
	"strings"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// codeOf returns the error code of an error of the store or of this package.
func codeOf(err error) int16 {
	if errors.Is(err, errUnknownTopicID) {
		return errorcode.UnknownTopicID
	}
	if refused, ok := errors.AsType[*refusal](err); ok {
		return refused.code
	}
	return errorcode.Of(err)
}

// refusal is an error for which only the protocol has a name.
type refusal struct {
	code int16
	text string
}

func (r *refusal) Error() string { return r.text }

// messageBytesMax limits the text of an error in a response. It can quote a name of any length, and
// a response repeats it for each partition.
const messageBytesMax = 2 << 10

// message returns the text of an error for a response, or nil.
func message(err error) *string {
	if err == nil {
		return nil
	}
	text := err.Error()
	if len(text) > messageBytesMax {
		text = strings.ToValidUTF8(text[:messageBytesMax], "") + "…"
	}
	return &text
}
