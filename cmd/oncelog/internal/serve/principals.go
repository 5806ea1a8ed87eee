package serve

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// principalRule makes the name of a user from the subject of a certificate.
type principalRule struct {
	whole, part *regexp.Regexp // nil: the rule DEFAULT, which keeps every subject
	template    string
	letters     string // "L" or "U" for lower or upper case
}

// ruleSyntax matches the first rule of a list.
var ruleSyntax = regexp.MustCompile(`^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)

// principalMapping returns the function for ssl.principal.mapping.rules, or nil if there are none.
// The first rule that matches the whole subject counts.
func principalMapping(v settings.Value) func(subject string) (string, error) {
	var rules []principalRule
	for rest := v.Text; strings.TrimSpace(rest) != ""; {
		rule, size, err := readRule(rest)
		if err != nil {
			v.Refuse("has a wrong rule, number %d: %v", len(rules)+1, err)
			return nil
		}
		rules, rest = append(rules, rule), rest[size:]
	}
	if len(rules) == 0 {
		return nil
	}
	return func(subject string) (string, error) {
		for _, r := range rules {
			if r.whole == nil || r.whole.MatchString(subject) {
				return r.apply(subject), nil
			}
		}
		return "", fmt.Errorf("none of ssl.principal.mapping.rules matches the certificate %.300q", subject)
	}
}

// readRule returns the first rule of a list, and its size with the comma.
func readRule(list string) (r principalRule, size int, err error) {
	found := ruleSyntax.FindStringSubmatch(list)
	if found == nil {
		return r, 0, errors.New("want DEFAULT, or RULE:pattern/replacement/ and perhaps L or U")
	}
	if strings.HasPrefix(strings.TrimSpace(list), "DEFAULT") {
		return r, len(found[0]), nil
	}
	if r.part, err = regexp.Compile(found[1]); err == nil {
		r.whole, err = regexp.Compile(`^(?:` + found[1] + `)$`)
	}
	if err != nil || strings.Contains(found[1], "&&") { // Go would read an intersection of classes as characters
		return r, 0, errors.New("want a regular expression without look-around, back references, possessive repetitions and &&")
	}
	r.template, err = template(found[2], r.part)
	r.letters = found[3]
	return r, len(found[0]), err
}

// replacementPart matches what is not plain text in a replacement of Java.
var replacementPart = regexp.MustCompile(`\\.|\$\d+|\$\{\w+\}|\$`)

// template returns a replacement of Java in Go's syntax. A reference has as many digits as make the
// number of a group. Without such a group it is plain text, as in Kafka.
func template(replacement string, pattern *regexp.Regexp) (text string, err error) {
	text = replacementPart.ReplaceAllStringFunc(replacement, func(part string) string {
		switch {
		case part[0] == '\\':
			return strings.ReplaceAll(part[1:], "$", "$$")
		case part == "$" || part[1] == '{' && pattern.SubexpIndex(part[2:len(part)-1]) < 0:
			err = errors.New("a $ in its replacement names no group")
			return ""
		case part[1] == '{':
			return part
		}
		for end := len(part); end > 1; end-- {
			if n, err := strconv.Atoi(part[1:end]); err == nil && n <= pattern.NumSubexp() {
				return fmt.Sprintf("${%d}%s", n, part[end:])
			}
		}
		return "$" + part
	})
	return text, err
}

func (r *principalRule) apply(subject string) string {
	if r.part == nil {
		return subject
	}
	name := r.part.ReplaceAllString(subject, r.template)
	switch r.letters {
	case "L":
		return strings.ToLower(name)
	case "U":
		return strings.ToUpper(name)
	}
	return name
}
