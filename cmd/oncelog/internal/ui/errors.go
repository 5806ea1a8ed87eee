package ui

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// errorsMax limits the errors that a list shows.
const errorsMax = 10

// errorList has the first errors of many, and counts the others.
type errorList struct {
	first []error
	more  int
}

func (l *errorList) Unwrap() []error { return l.first }

func (l *errorList) Error() string {
	if l.more == 0 {
		return errors.Join(l.first...).Error()
	}
	return fmt.Sprintf("%v\nand %d more errors", errors.Join(l.first...), l.more)
}

// AddError is errors.Join for a loop over partitions, groups or the like, all of which may fail: the
// result shows the first few. It may change list.
func AddError(list, next error) error {
	if list == nil || next == nil {
		return cmp.Or(list, next)
	}
	l, is := list.(*errorList)
	if !is {
		l = &errorList{first: []error{list}}
	}
	if len(l.first) < errorsMax {
		l.first = append(l.first, next)
	} else {
		l.more++
	}
	return l
}

// Note prints a remark or an error that does not end the command. Errors among the arguments are
// written for people.
func Note(stderr io.Writer, format string, args ...any) {
	fmt.Fprintf(stderr, "oncelog: %s\n", text.Sprintf(format, args...))
}
