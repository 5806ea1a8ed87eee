package vfs

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/wrapfs"
)

// TestOptional_AllListed fails if a file other than optional.go declares an optional interface.
func TestOptional_AllListed(t *testing.T) {
	names, err := filepath.Glob("*.go")
	must(t, err)
	for _, name := range names {
		if name == "optional.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		must(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec: // these describe no file system and no file
				return n.Name.Name != "Window" && n.Name.Name != "Loser" && n.Name.Name != "cuttable"
			case *ast.TypeAssertExpr:
				subject, ok := n.X.(*ast.Ident)
				return !ok || subject.Name != "cause" // of a panic
			case *ast.InterfaceType:
				t.Errorf("%s: declare this interface in optional.go", files.Position(n.Pos()))
			}
			return true
		})
	}
}

// eachHidingWrapper runs a test with wrappers that hide the optional methods. root is the name in the wrapper
// of the directory dir.
func eachHidingWrapper(t *testing.T, inner FS, dir string, test func(t *testing.T, fsys FS, root string)) {
	t.Run("embedding", func(t *testing.T) { test(t, wrapfs.Embedding(inner), dir) })
	t.Run("rooted", func(t *testing.T) { test(t, wrapfs.Rooted(inner, dir), "/") })
}

func TestSpace_ThroughWrappers(t *testing.T) {
	eachMappingFS(t, func(t *testing.T, inner FS, dir string) {
		if mem, ok := inner.(*Mem); ok {
			mem.SetCapacity(1 << 20)
		}
		_, want := Space(inner, dir)
		eachHidingWrapper(t, inner, dir, func(t *testing.T, fsys FS, root string) {
			create(t, fsys, filepath.Join(root, "open"))
			if free, total := Space(fsys, root); free <= 0 || total != want {
				t.Errorf("%d of %d bytes are free, want a total of %d", free, total, want)
			}
		})
	})
}

func TestMakePrivate_ThroughWrappers(t *testing.T) {
	dir := t.TempDir()
	eachHidingWrapper(t, Machine(), dir, func(t *testing.T, fsys FS, root string) {
		path := filepath.Join(dir, "secrets")
		must(t, errors.Join(os.WriteFile(path, nil, 0o644), os.Chmod(path, 0o644)))
		must(t, MakePrivate(fsys, filepath.Join(root, "secrets")))
		info, err := os.Stat(path)
		must(t, err)
		if info.Mode() != 0o600 {
			t.Errorf("the file has the mode %v", info.Mode())
		}
	})
}

func TestHolder_ThroughWrappers(t *testing.T) {
	dir := t.TempDir()
	lock, err := Machine().Lock(filepath.Join(dir, "lock"))
	must(t, err)
	defer lock.Close()
	want := Holder(Machine(), filepath.Join(dir, "lock"))
	eachHidingWrapper(t, Machine(), dir, func(t *testing.T, fsys FS, root string) {
		if got := Holder(fsys, filepath.Join(root, "lock")); got != want || got == "" {
			t.Errorf("the holder is %q, want %q", got, want)
		}
	})
}

func TestContains_ThroughWrappers(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "data", "t-0"), 0o755))
	must(t, os.Symlink(filepath.Join(dir, "data", "t-0"), filepath.Join(dir, "link")))
	t.Chdir(dir)
	for _, fsys := range []FS{Machine(), wrapfs.Embedding(Machine())} {
		for name, want := range map[string]bool{
			"data": true, "data/new": true, dir + "/data/new/newer": true, "link/new": true,
			".": false, "data2": false, dir + "/other/data": false,
		} {
			if got, err := Contains(fsys, "data", name); got != want || err != nil {
				t.Errorf("%T: data contains %s: %t, %v", fsys, name, got, err)
			}
		}
	}
}

func TestWriteWatch_UnknownLockVouchesForNothing(t *testing.T) {
	mem := NewMem()
	lock, err := mem.Lock("own")
	must(t, err)
	must(t, WatchWrites(lock).Check([]string{"."}))
	lock, err = wrapfs.Embedding(mem).Lock("wrapped")
	must(t, err)
	if err := WatchWrites(lock).Check([]string{"."}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Check returns %v, want ErrUnsupported", err)
	}
}

func TestIdentityOf_WrappedInfo(t *testing.T) {
	eachFS(t, func(t *testing.T, fsys FS, dir string) {
		create(t, fsys, dir+"/f")
		info, err := fsys.Stat(dir + "/f")
		must(t, err)
		if got := IdentityOf(struct{ fs.FileInfo }{info}); got != IdentityOf(info) || got == (Identity{}) {
			t.Errorf("the identity is %v, want %v", got, IdentityOf(info))
		}
	})
}
