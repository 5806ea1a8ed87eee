package spill

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func take(t *testing.T, n int) *Loan {
	t.Helper()
	loan, err := Take(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(loan.End)
	return loan
}

func TestTake_FileBeyondTheLimit(t *testing.T) {
	if loan := take(t, 1<<30); loan != nil {
		t.Fatal("there is a loan without a limit")
	}
	dir := t.TempDir()
	defer Limit(dir, 100)()
	first, second := take(t, 60), take(t, 60)
	if first.Mapped() != nil || len(second.Mapped()) != 60 {
		t.Fatalf("the files have %d and %d bytes, want 0 and 60", len(first.Mapped()), len(second.Mapped()))
	}
	second.Mapped()[59] = 1
	if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
		t.Errorf("the directory has %v; %v", names, err)
	}
	first.End()
	first.End()
	if take(t, 100).Mapped() != nil || take(t, 1).Mapped() == nil {
		t.Error("the loan has not returned exactly its memory")
	}
}

func TestTake_NoFile(t *testing.T) {
	defer Limit(filepath.Join(t.TempDir(), "absent"), 100)()
	if _, err := Take(101); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the error is %v", err)
	}
	if take(t, 100).Mapped() != nil {
		t.Error("the failure has kept memory")
	}
}
