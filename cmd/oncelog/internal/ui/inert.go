package ui

import (
	"encoding/binary"
	"fmt"
	"io"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// Names, records and the messages of brokers are chosen by others. A terminal must show them, and
// not obey them.

// acts reports whether a terminal does something for a character other than to show it: it moves
// the cursor, begins an escape sequence, or turns the direction of the text.
func acts(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// plainLen returns how many bytes at the start of a text are printable ASCII. Most text is, and such bytes need neither
// decoding nor Unicode's tables. It checks eight bytes at a time.
func plainLen[T string | []byte](text T) int {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; n+8 <= len(text); n += 8 {
		word := binary.LittleEndian.Uint64([]byte(text[n : n+8]))
		// Subtracting a space sets the high bit of a control character, and adding one sets that of DEL.
		if (word|(word-' '*ones)|(word+ones))&highBits != 0 {
			break
		}
	}
	for n < len(text) && text[n] >= ' ' && text[n] <= '~' {
		n++
	}
	return n
}

// AppendInert appends text with escapes such as \x1b for the characters that a terminal would obey,
// and for bytes that are not UTF-8. Line feeds and tabs stay.
func AppendInert(dst, text []byte) []byte { return appendInert(dst, string(text), true) }

// InertLine is AppendInert for a text that is to stay on its line.
func InertLine(text string) string {
	if plainLen(text) == len(text) {
		return text
	}
	return string(appendInert(nil, text, false))
}

func appendInert(dst []byte, text string, lines bool) []byte {
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		isInvalid := r == utf8.RuneError && size == 1
		stays := lines && (r == '\n' || r == '\t')
		if isInvalid || (acts(r) && !stays) {
			quoted := strconv.Quote(text[:size])
			dst = append(dst, quoted[1:len(quoted)-1]...)
		} else {
			size += plainLen(text[size:])
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

// appendInertJSON appends what encoding/json wrote, with escapes for the characters that a terminal
// would obey. Those can only be in strings, whose values stay the same.
func appendInertJSON(dst, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if plain := plainLen(text); plain > 0 {
			size = plain
			dst = append(dst, text[:size]...)
		} else if acts(r) {
			dst = fmt.Appendf(dst, `\u%04x`, r)
		} else {
			dst = utf8.AppendRune(dst, r)
		}
		text = text[size:]
	}
	return dst
}

// inertWriter passes text on as AppendInert has it. Each write consists of whole characters.
// Standard error is one, so that no message and no line of a log needs to care.
type inertWriter struct {
	raw     io.Writer
	adviser *adviser // completes the commands in the text
}

func (w inertWriter) Write(text []byte) (int, error) {
	if _, err := w.raw.Write(appendInert(nil, w.adviser.complete(string(text)), true)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// rawWriter returns the writer behind an inertWriter, or w.
func rawWriter(w io.Writer) io.Writer {
	if inert, ok := w.(inertWriter); ok {
		return inert.raw
	}
	return w
}
