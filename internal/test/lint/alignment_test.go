package lint

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// counters has the fields that dependencies pass to the 64-bit functions of sync/atomic, each as "package.field". On
// 32 bits, those functions panic unless the field is aligned, and the compiler aligns only the start of an allocation.
// The module's own code uses typed atomics, which are always aligned.
type counters map[string]bool

var atomic64 = regexp.MustCompile(`^atomic\.\w+(Int|Uint)64$`)

// collect adds the counters of a package.
func (c counters) collect(path string, files []*ast.File) {
	for _, file := range files {
		if !slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"sync/atomic"` }) {
			continue
		}
		for n := range ast.Preorder(file) {
			call, isCall := n.(*ast.CallExpr)
			if !isCall || len(call.Args) == 0 || !atomic64.MatchString(types.ExprString(call.Fun)) {
				continue
			}
			for n := range ast.Preorder(call.Args[0]) {
				if field, isField := n.(*ast.SelectorExpr); isField {
					c[path+"."+field.Sel.Name] = true
				}
			}
		}
	}
}

// areIn reports whether a value of a type contains a counter.
func (c counters) areIn(t types.Type) bool {
	switch t := t.Underlying().(type) {
	case *types.Array:
		return c.areIn(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			if c[f.Pkg().Path()+"."+f.Name()] || c.areIn(f.Type()) {
				return true
			}
		}
	}
	return false
}

// unaligned returns a complaint for each struct, array and slice of a package that may misalign a counter.
func (c counters) unaligned(fset *token.FileSet, info *types.Info, sizes types.Sizes) (complaints []string) {
	complain := func(at token.Pos, t types.Type) {
		complaints = append(complaints, fmt.Sprintf("%s: the 64-bit counters of %s may be unaligned: use a pointer, or a field after a [0]atomic.Int64",
			fset.Position(at), t))
	}
	for expr, typed := range info.Types {
		switch expr := expr.(type) {
		case *ast.ArrayType:
			if element := info.TypeOf(expr.Elt); c.areIn(element) && sizes.Sizeof(element)%8 != 0 {
				complain(expr.Pos(), element)
			}
		case *ast.StructType:
			s := typed.Type.Underlying().(*types.Struct)
			fields := slices.Collect(s.Fields())
			for i, f := range fields {
				if c.areIn(f.Type()) && (sizes.Alignof(s) < 8 || sizes.Offsetsof(fields)[i]%8 != 0) {
					complain(f.Pos(), f.Type())
				}
			}
		}
	}
	slices.Sort(complaints)
	return complaints
}

func TestPlatforms_FindsUnalignedCounters(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "pool"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"go.mod":      "module " + module + "\nrequire example.com/pool v0.0.0\nreplace example.com/pool => ./pool\n",
		"pool/go.mod": "module example.com/pool\n",
		"pool/pool.go": `package pool
import "sync/atomic"
type Pool struct { calls [2]uint64; size int32 }
func (p *Pool) Get() { atomic.AddUint64(&p.calls[1], 1) }`,
		"a.go": `package a
import ("sync/atomic"; "example.com/pool")
type movable struct { p pool.Pool }
type second struct { _ [0]atomic.Int64; p, q pool.Pool }
var row [2]pool.Pool
type aligned struct { n int32; _ [0]atomic.Int64; p pool.Pool; q *pool.Pool }
var alone, rows = pool.Pool{}, [2]aligned{}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got := checkTypes(t, dir, "linux/386", ".")
	if len(got) != 3 {
		t.Fatalf("%q, want complaints about the lines 3 to 5", got)
	}
	for i, complaint := range got {
		if line := fmt.Sprintf("a.go:%d:", 3+i); !strings.Contains(complaint, line) {
			t.Errorf("%q, want a complaint about %s", complaint, line)
		}
	}
}
