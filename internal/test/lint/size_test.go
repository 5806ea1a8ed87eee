package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// logFieldsMax limits the fields of log.Log. State with rules of its own belongs in a type of its own; the
// comment of package log lists them.
const logFieldsMax = 50

// largeTypes has the types that attract code, and the most functions that each may have. Never raise a limit.
var largeTypes = []struct {
	pkg, name    string
	functionsMax int
}{
	{"log", "Log", 318},
	{"internal/catalog", "Catalog", 150},
	{"broker", "call", 80},
}

// TestSize_LargeTypes checks that the large types do not grow.
func TestSize_LargeTypes(t *testing.T) {
	sources := load(t)
	for _, large := range largeTypes {
		size := measure(filesOf(sources, large.pkg), large.name)
		t.Logf("%s has %d functions: %+v", large.name, size.total(), size)
		if size.methods == 0 {
			t.Errorf("package %s has no methods of %s: update largeTypes", large.pkg, large.name)
		}
		if size.total() > large.functionsMax {
			t.Errorf("%s has %d functions, %d is the limit: move state and its logic into a type of their own",
				large.name, size.total(), large.functionsMax)
		}
	}
}

// TestSize_Measure checks which functions count for a type.
func TestSize_Measure(t *testing.T) {
	s, err := parse("x/x.go", []byte(`package x
type (
	T       struct{ n int }
	outer   struct{ *named; n int }
	named   struct{ t *T }
	defined T
	alias   = T
	embeds  struct{ *T; n int }
	own     struct{ t *T; n int }
)
func (t *T) a()        {}
func (t T) b()         {}
func (o outer) c()     {}
func (n named) d()     {}
func (d *defined) e()  {}
func (a *alias) f()    {}
func (e *embeds) g()   {}
func h(n int, t *T)    {}
func i(a, b named)     {}
func (o *own) no(t *T) {}
func handler(t *T, req *kmsg.FetchRequest) {}
func helper(t *T, p *kmsg.FetchRequestTopic) {}
func none(o *own) *T   { return nil }
`))
	if err != nil {
		t.Fatal(err)
	}
	want := typeSize{methods: 2, wrapperMethods: 5, plain: 3}
	if got := measure([]*ast.File{s.file}, "T"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// typeSize counts the functions that work on a type.
type typeSize struct {
	methods        int
	wrapperMethods int
	plain          int // functions without a receiver that take the type or a wrapper
}

func (s typeSize) total() int { return s.methods + s.wrapperMethods + s.plain }

// measure returns the size of the type name, which the files of one package declare.
func measure(files []*ast.File, name string) (size typeSize) {
	same := withWrappers(files, name)
	takesOne := func(parameter *ast.Field) bool { return same[baseName(parameter.Type)] }
	for _, file := range files {
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			switch {
			case !ok:
			case f.Recv == nil:
				if slices.ContainsFunc(f.Type.Params.List, takesOne) && !answersRequest(f) {
					size.plain++
				}
			case baseName(f.Recv.List[0].Type) == name:
				size.methods++
			case takesOne(f.Recv.List[0]):
				size.wrapperMethods++
			}
		}
	}
	return size
}

// answersRequest reports whether a function has the form func(c *call, req *kmsg.XRequest, …). The broker has one
// or two of these for each Kafka API, so they do not count.
func answersRequest(f *ast.FuncDecl) bool {
	parameters := f.Type.Params.List
	if len(parameters) < 2 {
		return false
	}
	request := types.ExprString(parameters[1].Type)
	return strings.HasPrefix(request, "*kmsg.") && strings.HasSuffix(request, "Request")
}

// withWrappers returns name, the types that wrap it, and the types that wrap those.
func withWrappers(files []*ast.File, name string) map[string]bool {
	same, declared := map[string]bool{name: true}, typesOf(files)
	for before := 0; before < len(same); {
		before = len(same)
		for other, definition := range declared {
			if wraps(definition, same) {
				same[other] = true
			}
		}
	}
	return same
}

// wraps reports whether a type is defined as one of the inner types, embeds one, or has one as its only field.
func wraps(definition ast.Expr, inner map[string]bool) bool {
	s, ok := definition.(*ast.StructType)
	if !ok {
		return inner[baseName(definition)]
	}
	return slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool {
		return inner[baseName(f.Type)] && (len(f.Names) == 0 || s.Fields.NumFields() == 1)
	})
}

// baseName returns T for the expressions T and *T.
func baseName(e ast.Expr) string { return strings.TrimPrefix(types.ExprString(e), "*") }

// filesOf returns the files of a package, without its tests.
func filesOf(sources []*source, pkg string) (files []*ast.File) {
	for _, s := range sources {
		if s.pkg() == pkg && !s.isTest() {
			files = append(files, s.file)
		}
	}
	return files
}

// typesOf returns the definitions of the types that files declare at their top level.
func typesOf(files []*ast.File) map[string]ast.Expr {
	declared := map[string]ast.Expr{}
	for _, file := range files {
		for _, d := range file.Decls {
			if group, ok := d.(*ast.GenDecl); ok && group.Tok == token.TYPE {
				for _, spec := range group.Specs {
					declared[spec.(*ast.TypeSpec).Name.Name] = spec.(*ast.TypeSpec).Type
				}
			}
		}
	}
	return declared
}

// TestLog_Fields counts the fields of log.Log.
func TestLog_Fields(t *testing.T) {
	fields := typesOf(filesOf(load(t), "log"))["Log"].(*ast.StructType).Fields
	for _, f := range fields.List {
		if len(f.Names) == 0 {
			t.Errorf("the embedded %s adds its fields and methods to Log: give the field a name", baseName(f.Type))
		}
	}
	if n := fields.NumFields(); n > logFieldsMax {
		t.Errorf("log.Log has %d fields, %d is the limit", n, logFieldsMax)
	}
}

// TestLog_FrontiersOwnTheirState fails if other code than that of the type frontiers takes its
// locks or moves an offset.
func TestLog_FrontiersOwnTheirState(t *testing.T) {
	own := []string{"frontiers.go", "waiters.go", "era.go"}
	for _, s := range load(t) {
		if s.pkg() != "log" || s.isTest() || slices.Contains(own, path.Base(s.path)) {
			continue
		}
		for n := range ast.Preorder(s.file) {
			call, ok := n.(*ast.SelectorExpr)
			if !ok || call.Sel.Name == "Load" {
				continue
			}
			if field, ok := call.X.(*ast.SelectorExpr); ok {
				if of, ok := field.X.(*ast.SelectorExpr); ok && of.Sel.Name == "front" {
					t.Error(s.at(call.Pos(), "%s.%s: add a method to frontiers", field.Sel.Name, call.Sel.Name))
				}
			}
		}
	}
}
