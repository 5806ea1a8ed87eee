package consume

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/batch"
)

// filter selects records by their key, value and headers. The zero value selects all.
type filter struct {
	keys, values, headers  []string
	keyRegexp, valueRegexp regexpFlag
}

func (f *filter) addFlags(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.keys, "key", nil, "only records with exactly this `key`; can be repeated for more keys")
	flags.StringArrayVar(&f.values, "value", nil, "only records whose value contains this `text`; can be repeated")
	flags.StringArrayVar(&f.headers, "header", nil, "only records with this header, `NAME[=VALUE]`; can be repeated")
	flags.Var(&f.keyRegexp, "key-regexp", "only records whose key has a match of this regular `expression`")
	flags.Var(&f.valueRegexp, "value-regexp", "only records whose value has a match of this regular `expression`")
}

// matches reports whether a record passes all conditions. A null key or value passes no condition on it.
func (f *filter) matches(r *batch.Record) bool {
	isKey := func(key string) bool { return r.Key != nil && string(r.Key) == key }
	if len(f.keys) > 0 && !slices.ContainsFunc(f.keys, isKey) {
		return false
	}
	for _, text := range f.values {
		if r.Value == nil || !bytes.Contains(r.Value, []byte(text)) {
			return false
		}
	}
	for _, header := range f.headers {
		if !hasHeader(r, header) {
			return false
		}
	}
	return f.keyRegexp.matches(r.Key) && f.valueRegexp.matches(r.Value)
}

// hasHeader reports whether a record has a header, which is written as NAME or NAME=VALUE.
func hasHeader(r *batch.Record, header string) bool {
	name, want, hasValue := strings.Cut(header, "=")
	for key, value := range r.Headers.All() {
		if string(key) == name && (!hasValue || value != nil && string(value) == want) {
			return true
		}
	}
	return false
}

// regexpFlag is a flag for a regular expression.
type regexpFlag struct{ compiled *regexp.Regexp }

func (f *regexpFlag) Type() string { return "string" }

func (f *regexpFlag) String() string {
	if f.compiled == nil {
		return ""
	}
	return f.compiled.String()
}

func (f *regexpFlag) Set(text string) (err error) {
	if f.compiled, err = regexp.Compile(text); err != nil {
		return fmt.Errorf("%w; the syntax is that of RE2", err)
	}
	return nil
}

func (f *regexpFlag) matches(b []byte) bool {
	return f.compiled == nil || b != nil && f.compiled.Match(b)
}
