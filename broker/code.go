package broker

import (
	"errors"
	"strings"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/text"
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
	plain := text.Plain(err)
	if len(plain) > messageBytesMax {
		plain = strings.ToValidUTF8(plain[:messageBytesMax], "") + "…"
	}
	return &plain
}
