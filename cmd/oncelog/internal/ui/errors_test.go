package ui

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/text"
)

func TestAddError(t *testing.T) {
	full := errors.New("log: no space")
	err := AddError(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 10_000 {
		err = AddError(AddError(err, fmt.Errorf("t-%d: %w", i, full)), nil)
	}
	got := text.Plain(err)
	if !errors.Is(err, full) || !strings.HasPrefix(got, "t-0: no space\nt-1: ") || !strings.HasSuffix(got, "\nt-9: no space\nand 9990 more errors") {
		t.Errorf("%.1000s", got)
	}
}
