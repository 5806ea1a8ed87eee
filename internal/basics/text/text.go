// Package text reads text files that people edit, in the encodings in which editors save them.
package text

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"
)

// Byte order marks, with which editors on Windows begin a file.
var (
	markUTF8    = []byte{0xef, 0xbb, 0xbf}
	markUTF16LE = []byte{0xff, 0xfe}
	markUTF16BE = []byte{0xfe, 0xff}
)

// HasMark reports whether a file begins with a byte order mark. Kafka does not read such files.
func HasMark(b []byte) bool {
	return bytes.HasPrefix(b, markUTF8) || bytes.HasPrefix(b, markUTF16LE) || bytes.HasPrefix(b, markUTF16BE)
}

// Decode returns the content of a file in UTF-8, without a byte order mark. A file in UTF-16 is
// recognised by its mark. Without a mark Decode returns b itself.
func Decode(b []byte) []byte {
	switch {
	case bytes.HasPrefix(b, markUTF8):
		return b[len(markUTF8):]
	case bytes.HasPrefix(b, markUTF16LE):
		return fromUTF16(b[2:], binary.LittleEndian)
	case bytes.HasPrefix(b, markUTF16BE):
		return fromUTF16(b[2:], binary.BigEndian)
	}
	return b
}

// fromUTF16 returns b in UTF-8. Half a character at the end becomes U+FFFD.
func fromUTF16(b []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, 0, len(b)/2)
	for ; len(b) >= 2; b = b[2:] {
		units = append(units, order.Uint16(b))
	}
	out := make([]byte, 0, len(units))
	for _, r := range utf16.Decode(units) {
		out = utf8.AppendRune(out, r)
	}
	if len(b) > 0 {
		out = utf8.AppendRune(out, utf8.RuneError)
	}
	return out
}
