package text

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:@+,-]+$`)

// ShellWord returns a name as one word for bash or zsh, which then do nothing else with it.
func ShellWord(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	if utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) || r == '\'' || r == '\\' }) {
		return "'" + name + "'"
	}
	var word strings.Builder
	for _, b := range []byte(name) {
		if plainWord.Match([]byte{b}) {
			word.WriteByte(b)
		} else {
			fmt.Fprintf(&word, `\x%02x`, b)
		}
	}
	return "$'" + word.String() + "'"
}
