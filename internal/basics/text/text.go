// Package text has the forms of text that several layers share: files of properties, errors as users read them, and
// words for a shell.
package text

import "bytes"

// HasMark reports whether a file begins with a byte order mark, as editors on Windows write one. Kafka does not read
// such files.
func HasMark(b []byte) bool {
	return bytes.HasPrefix(b, []byte("\ufeff")) || bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff"))
}
