// Package textfile reads the files that people write for the broker and the command, in the encodings in which editors
// save them.
//
// It is apart from package text because the library does not import golang.org/x/text.
package textfile

import (
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// Decode returns the content of a file in UTF-8, without a byte order mark. A file in UTF-16 is recognised by its mark.
// A file without a mark stays as it is.
func Decode(saved []byte) []byte { return convert(unicode.BOMOverride(transform.Nop), saved) }

// Properties is text.Properties for a file in one of the encodings of Decode, or in Java's Latin-1.
func Properties(saved []byte) ([]text.Property, error) {
	content := Decode(saved)
	if !utf8.Valid(content) {
		content = convert(charmap.ISO8859_1.NewDecoder(), content)
	}
	return text.Properties(string(content))
}

func convert(decoder transform.Transformer, b []byte) []byte {
	decoded, _, _ := transform.Bytes(decoder, b) // A decoder does not fail: it replaces what is malformed with U+FFFD.
	return decoded
}
