package catalog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
)

func TestInParallel_ManyErrors(t *testing.T) {
	for _, limit := range []int{1, 8} {
		err := inParallel(2000, limit, func(i int) error {
			if i == 1999 {
				return fmt.Errorf("partition %d: %w", i, fs.ErrPermission)
			}
			return fmt.Errorf("partition %d: %w", i, io.ErrUnexpectedEOF)
		})
		if !errors.Is(err, fs.ErrPermission) || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Error("an error is not found")
		}
		if text := err.Error(); len(text) > 300 || !strings.Contains(text, "1997 more") {
			t.Errorf("%d bytes: %s", len(text), text[:min(len(text), 300)])
		}
	}
	if err := inParallel(10, 2, func(int) error { return nil }); err != nil {
		t.Error(err)
	}
}
