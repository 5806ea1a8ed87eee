package ui

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// namesMax is how many names an error lists.
const namesMax = 20

// JoinSome lists the first names, and says how many more there are.
func JoinSome(names []string) string {
	if n := len(names) - namesMax; n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namesMax], ", "), n)
	}
	return strings.Join(names, ", ")
}

// unreadableError is the error of a path that cannot be read, with advice.
type unreadableError struct {
	path   string
	advice string
	err    error
}

func (e *unreadableError) Error() string { return e.path + ": " + e.advice }
func (e *unreadableError) Unwrap() error { return e.err }

// Unreadable adds advice to the error of a path that cannot be read.
func Unreadable(path string, err error) error {
	e := &unreadableError{path: path, err: err}
	cause := err
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		cause = p.Err // the text has the path already
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		e.advice = "no such file or directory; check the path"
	case errors.Is(err, fs.ErrPermission):
		e.advice = "no permission; run as the user that owns the store, or on a copy"
	default:
		e.advice = cause.Error()
	}
	return e
}
