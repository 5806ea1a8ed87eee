package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestAPI_PublicSignatures fails if the documentation of a public package shows a name from an internal one, which
// a program can neither look up nor write.
func TestAPI_PublicSignatures(t *testing.T) {
	for _, s := range load(t) {
		if !s.isTest() && slices.Contains(public, s.pkg()) {
			for _, name := range internalNames(s) {
				t.Errorf("%s: %s; use a public name for that type", s.path, name)
			}
		}
	}

	sample, err := parse("log/x.go", []byte(`package log
import "`+module+`/internal/vfs"
type Options struct { FS vfs.FS; file vfs.File }
func (l *Log) Open() (vfs.File, error) { return vfs.Machine().Open("") }
func (l *readSide) Read() vfs.File
func (in inside) Open() vfs.File
`))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"Options has vfs.FS", "Log.Open has vfs.File", "Log.Read has vfs.File"}
	if got := internalNames(sample); !slices.Equal(got, want) {
		t.Errorf("the sample has %q, want %q", got, want)
	}
}

// internalNames lists the types of internal packages that the exported declarations of a file name.
func internalNames(s *source) (found []string) {
	internal := map[string]bool{}
	for _, i := range s.file.Imports {
		imported, _ := strconv.Unquote(i.Path.Value)
		name := path.Base(imported)
		if i.Name != nil {
			name = i.Name.Name
		}
		internal[name] = strings.Contains(imported, "/internal/")
	}
	check := func(declared string, typ ast.Expr) {
		isHidden := func(part string) bool { return !token.IsExported(part) }
		if typ == nil || slices.ContainsFunc(strings.Split(declared, "."), isHidden) {
			return
		}
		hidden := hiddenFields(typ)
		ast.Inspect(typ, func(n ast.Node) bool {
			if selector, ok := n.(*ast.SelectorExpr); ok {
				if pkg, ok := selector.X.(*ast.Ident); ok && internal[pkg.Name] {
					found = append(found, declared+" has "+pkg.Name+"."+selector.Sel.Name)
				}
			}
			return !hidden[n]
		})
	}
	for _, d := range s.file.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			check(documentedName(s, d), d.Type)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					_, isNamed := spec.Type.(*ast.SelectorExpr) // The declaration gives that type a public name.
					if !isNamed {
						check(spec.Name.Name, spec.Type)
					}
				case *ast.ValueSpec:
					check(spec.Names[0].Name, spec.Type)
				}
			}
		}
	}
	return found
}

// documentedName returns the name under which go doc shows a function. Log embeds readSide, and so has its methods.
func documentedName(s *source, d *ast.FuncDecl) string {
	method, isPromoted := strings.CutPrefix(funcName(d), "readSide.")
	if isPromoted && s.pkg() == "log" {
		return "Log." + method
	}
	return funcName(d)
}

// hiddenFields returns the fields of the structs in a type that are unexported.
func hiddenFields(typ ast.Expr) map[ast.Node]bool {
	hidden := map[ast.Node]bool{}
	for n := range ast.Preorder(typ) {
		if s, ok := n.(*ast.StructType); ok {
			for _, f := range s.Fields.List {
				hidden[f] = len(f.Names) > 0 && !slices.ContainsFunc(f.Names, (*ast.Ident).IsExported)
			}
		}
	}
	return hidden
}

// funcName returns "Name" or "Type.Method".
func funcName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}
