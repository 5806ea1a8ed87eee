package settings

import (
	"fmt"
	"slices"
	"strings"
)

// token is a word, a text in quotes, or a single other character.
type token struct {
	kind rune // tokenText, tokenEnd, or the character
	text string
	pos  int // in characters, from 0
}

const (
	tokenText rune = -1 - iota
	tokenEnd
)

// scanner splits JAAS text as Java's StreamTokenizer does for Kafka. Unlike that, it takes a word
// that begins with a digit, and refuses a quote that its line does not close.
type scanner struct {
	text []rune
	pos  int

	// lenient takes special characters in words, a backslash before a space as a space, and the end
	// of the text as a semicolon.
	lenient bool
	inValue bool // the value of an option comes next
}

// errorAt returns an error with a position, and without any of the text, which has passwords.
func (s *scanner) errorAt(pos int, problem string) error {
	before := string(s.text[:pos])
	if slices.Contains(s.text, '\n') {
		return fmt.Errorf("in line %d: %s", strings.Count(before, "\n")+1, problem)
	}
	return fmt.Errorf("at character %d: %s", pos+1, problem)
}

func (s *scanner) next() (token, error) {
	s.skipSpace()
	t := token{kind: tokenEnd, pos: s.pos}
	if s.pos == len(s.text) {
		return t, nil
	}
	t.kind = s.text[s.pos]
	word := s.atWord()
	s.pos++
	switch {
	case t.kind == '"' || t.kind == '\'':
		text, closed := s.quoted(t.kind)
		if t.kind, t.text = tokenText, text; !closed {
			return t, s.errorAt(t.pos, "the quote is not closed on its line")
		}
	case word:
		for s.pos < len(s.text) && s.atWord() {
			s.pos++
		}
		t.kind, t.text = tokenText, string(s.text[t.pos:s.pos])
	}
	return t, nil
}

// atWord reports whether the next character belongs to a word.
func (s *scanner) atWord() bool {
	r := s.text[s.pos]
	if s.lenient {
		return r > ' ' && r != ';' && r != '"' && (s.inValue || !strings.ContainsRune(`=,'\`, r))
	}
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r >= 0xa0 || strings.ContainsRune(".-_$", r)
}

// skipSpace skips white space and comments. A single slash begins a comment too.
func (s *scanner) skipSpace() {
	for s.pos < len(s.text) {
		switch {
		case s.text[s.pos] <= ' ':
			s.pos++
		case s.lenient && s.skip(`\ `):
		case s.lenient && s.inValue:
			return
		case s.skip("/*"):
			for s.pos < len(s.text) && !s.skip("*/") {
				s.pos++
			}
		case s.skip("/"):
			for !s.atLineEnd() {
				s.pos++
			}
		default:
			return
		}
	}
}

// skip reports whether the ASCII text comes next, and moves behind it.
func (s *scanner) skip(text string) bool {
	end := min(s.pos+len(text), len(s.text))
	if string(s.text[s.pos:end]) != text {
		return false
	}
	s.pos = end
	return true
}

func (s *scanner) atLineEnd() bool {
	return s.pos == len(s.text) || s.text[s.pos] == '\n' || s.text[s.pos] == '\r'
}

// quoted reads the rest of a text in quotes.
func (s *scanner) quoted(quote rune) (text string, closed bool) {
	var b strings.Builder
	for !s.atLineEnd() {
		r := s.text[s.pos]
		if s.pos++; r == quote {
			return b.String(), true
		}
		if r == '\\' && s.pos < len(s.text) {
			r = s.escaped()
		}
		b.WriteRune(r)
	}
	return "", false
}

// escaped reads what follows a backslash: a letter as in C, an octal number up to 377, or a character
// that stands for itself.
func (s *scanner) escaped() rune {
	r := s.text[s.pos]
	s.pos++
	if at := strings.IndexRune("abfnrtv", r); at >= 0 {
		return rune("\a\b\f\n\r\t\v"[at])
	}
	if r < '0' || r > '7' {
		return r
	}
	r -= '0'
	for range 2 {
		if s.pos < len(s.text) && '0' <= s.text[s.pos] && s.text[s.pos] <= '7' && r < 0o40 {
			r = r*8 + s.text[s.pos] - '0'
			s.pos++
		}
	}
	return r
}
