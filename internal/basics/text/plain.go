package text

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// packagePrefix is how the errors of this module begin, by Go's custom.
var packagePrefix = regexp.MustCompile(`^(oncelog|log|txn|batch|index|broker|cluster|catalog|journal|groups?|vfs|producerstate|wal|buffer|tail|topic|segment|scram|replica|checkpoint|cleaner|bucket|tier): `)

// Plain returns the text of an error for people who do not know the code: without the names of
// packages with which the errors in it begin. Names that users chose stay as they are.
func Plain(err error) string {
	whole := err.Error()
	var inner []error
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		inner = []error{wrapper.Unwrap()}
	case interface{ Unwrap() []error }:
		inner = wrapper.Unwrap()
	}
	for _, e := range inner {
		if e != nil {
			whole = strings.Replace(whole, e.Error(), Plain(e), 1)
		}
	}
	if strings.HasPrefix(fmt.Sprintf("%T", err), "*fmt.") { // it may begin with the name of a file or topic
		return whole
	}
	return packagePrefix.ReplaceAllString(whole, "")
}

// Sprintf is that of package fmt, with the plain text of the errors among the arguments.
func Sprintf(format string, args ...any) string {
	args = slices.Clone(args)
	for i, a := range args {
		if err, ok := a.(error); ok {
			args[i] = Plain(err)
		}
	}
	return fmt.Sprintf(format, args...)
}
