package checkpoint

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// A store opens even if an editor has saved one of Kafka's files in another encoding. Package textfile decodes all other
// files, but the library does not import the module on which that package depends.

// decode returns the content of a file without a byte order mark, and in UTF-8 if the mark is that of UTF-16.
func decode(b []byte) []byte {
	if rest, isUTF8 := bytes.CutPrefix(b, []byte("\ufeff")); isUTF8 || !text.HasMark(b) {
		return rest
	}
	var order binary.ByteOrder = binary.LittleEndian
	if b[0] == 0xfe {
		order = binary.BigEndian
	}
	var units []uint16
	for b = b[2:]; len(b) >= 2; b = b[2:] {
		units = append(units, order.Uint16(b))
	}
	if len(b) > 0 {
		units = append(units, utf8.RuneError)
	}
	return []byte(string(utf16.Decode(units)))
}

// decodeProperties is decode for a file of properties, which is in Java's Latin-1 unless it is valid UTF-8.
func decodeProperties(b []byte) string {
	b = decode(b)
	if utf8.Valid(b) {
		return string(b)
	}
	runes := make([]rune, len(b))
	for i, c := range b {
		runes[i] = rune(c)
	}
	return string(runes)
}
