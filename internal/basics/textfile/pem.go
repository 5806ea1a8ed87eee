package textfile

import (
	"bytes"
	"regexp"
)

// pemBlock matches a PEM block without headers, whatever has become of its line breaks.
var pemBlock = regexp.MustCompile(`-----BEGIN ([A-Z0-9 ]+)-----((?:[A-Za-z0-9+/=\s\x{a0}]|\\[rn])*)-----END [A-Z0-9 ]+-----`)

// pemSpace matches the line breaks and spaces in a block, also those that are written as escapes.
var pemSpace = regexp.MustCompile(`[\s\x{a0}]|\\[rn]`)

// PEM returns the PEM blocks of a text in the form that encoding/pem reads. The text may have a byte
// order mark or be in UTF-16, and its lines may be indented, joined or ended in any way.
func PEM(saved []byte) []byte {
	var blocks bytes.Buffer
	for _, found := range pemBlock.FindAllSubmatch(Decode(saved), -1) {
		kind := string(found[1])
		blocks.WriteString("-----BEGIN " + kind + "-----\n")
		blocks.Write(pemSpace.ReplaceAll(found[2], nil))
		blocks.WriteString("\n-----END " + kind + "-----\n")
	}
	return blocks.Bytes()
}
