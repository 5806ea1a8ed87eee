package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/test/wrapfs"
)

// TestOpenUnderlying_Machine finds a file whose names lead to another file on the machine.
func TestOpenUnderlying_Machine(t *testing.T) {
	root := t.TempDir()
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("f", []byte("another file"), 0o644))
	rooted := wrapfs.Rooted(machine{}, root)
	for _, fsys := range []FS{rooted, wrapfs.Nameless(rooted)} {
		under, err := openUnderlying(fsys, "f", create(t, fsys, "f"))
		must(t, err)
		if under == nil {
			t.Fatal("the file was not found")
		}
		if want, _ := filepath.EvalSymlinks(filepath.Join(root, "f")); under.Name() != want && under.Name() != filepath.Join(root, "f") {
			t.Errorf("found %s, want %s", under.Name(), want)
		}
		must(t, under.Close())
	}
	opaque := wrapfs.Opaque(rooted)
	if under, err := openUnderlying(opaque, "f", create(t, opaque, "f")); under != nil || err != nil {
		t.Errorf("without an identity, the result is %v, %v", under, err)
	}
}
