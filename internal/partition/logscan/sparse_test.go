package logscan

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

func TestCopySparse_ZerosTakeNoSpace(t *testing.T) {
	const skipped = 100
	content := make([]byte, 8*windowBytes)
	content[skipped], content[windowBytes+7] = 1, 2
	mem := vfs.NewMem()
	written := vfs.Replace(mem, "from", content)
	from, opened := mem.Open("from")
	to, created := mem.OpenFile("to", os.O_RDWR|os.O_CREATE, 0o644)
	if err := errors.Join(written, opened, created); err != nil {
		t.Fatal(err)
	}
	before := mem.Used()
	if err := CopySparse(to, from, skipped, int64(len(content))); err != nil {
		t.Fatal(err)
	}
	if used := mem.Used() - before; used > 2*windowBytes {
		t.Errorf("the copy takes %d bytes", used)
	}
	if got, err := vfs.ReadFile(mem, "to", int64(len(content))); err != nil || !bytes.Equal(got, content[skipped:]) {
		t.Errorf("the copy differs, or cannot be read: %v", err)
	}
}
