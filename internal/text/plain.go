package text

import (
	"regexp"
	"strings"
)

// packagePrefix is how the errors of this module begin, by Go's custom.
var packagePrefix = regexp.MustCompile(`^(oncelog|log|txn|batch|index|broker|cluster|catalog|journal|groups?|vfs|producerstate|wal|buffer|tail|topic|segment|scram|replica|checkpoint|cleaner): `)

// Plain returns the text of an error for people who do not know the code: without the names of
// packages with which the errors in it begin. Names that users chose stay as they are.
func Plain(err error) string {
	whole := err.Error()
	for todo := []error{err}; len(todo) > 0; todo = todo[1:] {
		if own := todo[0].Error(); packagePrefix.MatchString(own) {
			whole = strings.Replace(whole, own, packagePrefix.ReplaceAllString(own, ""), 1)
		}
		switch wrapper := todo[0].(type) {
		case interface{ Unwrap() error }:
			if inner := wrapper.Unwrap(); inner != nil {
				todo = append(todo, inner)
			}
		case interface{ Unwrap() []error }:
			todo = append(todo, wrapper.Unwrap()...)
		}
	}
	return whole
}
