package text

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
)

// Property is a line of a file of properties.
type Property struct {
	Key, Value string
	Line       int // where it begins, from 1
}

// LineError reports a line that cannot be read.
type LineError struct {
	Line   int // from 1
	Reason string
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

// spaces are what separates and surrounds keys and values.
const spaces = " \t\f"

// Properties parses the text of a file as java.util.Properties does. Comment lines begin with '#' or '!'.
// Other lines have a key, then '=', ':' or white space, then the value. A backslash escapes the
// next character or joins the next line. The error is a *LineError.
func Properties(content string) (all []Property, err error) {
	content = strings.ReplaceAll(strings.ReplaceAll(content, "\r\n", "\n"), "\r", "\n")
	var joined string // a line that continues
	begin, n := 0, 0
	for line := range strings.SplitSeq(content, "\n") {
		n++
		if strings.Contains(line, "\x00") {
			return nil, &LineError{n, "a zero byte: this is no text, or UTF-16 without a byte order mark; save the file as UTF-8"}
		}
		line = strings.TrimLeft(line, spaces)
		if begin == 0 {
			if line == "" || line[0] == '#' || line[0] == '!' {
				continue
			}
			begin = n
		}
		joined += line
		if continues(line) {
			joined = joined[:len(joined)-1]
			continue
		}
		if all, err = appendProperty(all, joined, begin); err != nil {
			return nil, err
		}
		joined, begin = "", 0
	}
	if begin != 0 {
		return appendProperty(all, joined, begin)
	}
	return all, nil
}

// continues reports whether a line continues on the next one, because it ends in an odd number of
// backslashes.
func continues(line string) bool {
	return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
}

func appendProperty(all []Property, line string, n int) ([]Property, error) {
	key, value := cut(line)
	for _, part := range []*string{&key, &value} {
		var err error
		if *part, err = unescape(*part); err != nil {
			return nil, &LineError{n, err.Error()}
		}
	}
	return append(all, Property{key, value, n}), nil
}

// cut splits a line at the first "=", ":" or space that has no backslash before it.
func cut(line string) (key, value string) {
	end := 0
	for end < len(line) && strings.IndexByte("=:"+spaces, line[end]) < 0 {
		if line[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(line))
	value = strings.TrimLeft(line[end:], spaces)
	if value != "" && (value[0] == '=' || value[0] == ':') {
		value = strings.TrimLeft(value[1:], spaces)
	}
	return line[:end], value
}

// unescape replaces \t, \n, \r, \f and \uXXXX; other characters stand for themselves.
func unescape(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}
	var units []uint16 // \u has one of UTF-16
	runes := []rune(s)
	for i := 0; i < len(runes); i++ {
		r := runes[i]
		if r != '\\' || i+1 == len(runes) {
			units = utf16.AppendRune(units, r)
			continue
		}
		i++
		r = runes[i]
		if r == 'u' {
			digits := string(runes[i+1 : min(i+5, len(runes))])
			unit, err := strconv.ParseUint(digits, 16, 16)
			if err != nil || len(digits) != 4 {
				return "", errors.New(`\u needs four digits, 0 to f; write a backslash twice`) // without the text, which may be a password
			}
			units = append(units, uint16(unit))
			i += 4
			continue
		}
		if at := strings.IndexRune("tnrf", r); at >= 0 {
			r = rune("\t\n\r\f"[at])
		}
		units = utf16.AppendRune(units, r)
	}
	return string(utf16.Decode(units)), nil
}
