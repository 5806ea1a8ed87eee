package catalog

import (
	"errors"
	"fmt"
	"slices"
)

// errorsShown is how many errors the text of an errorList has.
const errorsShown = 3

// errorList has the errors of any number of partitions. errors.Is and errors.As find each of
// them; the text has the first few and a count.
type errorList []error

func (m *errorList) add(err error) {
	if err != nil {
		*m = append(*m, err)
	}
}

// join returns the errors as one, or nil if there are none.
func (m errorList) join() error {
	if len(m) <= errorsShown {
		return errors.Join(m...)
	}
	return m
}

func (m errorList) Error() string {
	shown := append(slices.Clone(m[:errorsShown]), fmt.Errorf("and %d more errors of this kind or another", len(m)-errorsShown))
	return errors.Join(shown...).Error()
}

func (m errorList) Unwrap() []error { return m }
