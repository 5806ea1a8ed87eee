package broker

import (
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// messageBytesMax limits the text of an error in a response. It can quote a name of any length, and
// a response repeats it for each partition.
const messageBytesMax = 2 << 10

// message returns the text of an error for a response, or nil.
func message(err error) *string {
	if err == nil {
		return nil
	}
	return shortened(text.Plain(err))
}

// shortened returns a message with at most messageBytesMax bytes, and a mark if it had more.
func shortened(plain string) *string {
	if len(plain) > messageBytesMax {
		plain = strings.ToValidUTF8(plain[:messageBytesMax], "") + "…"
	}
	return &plain
}

// nullable returns nil for an empty string.
func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// textOf returns a text, or "" for null.
func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
