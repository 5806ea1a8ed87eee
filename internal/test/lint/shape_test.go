package lint

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/format"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
)

// lines returns the number of lines from the func keyword to the closing brace.
func (s *source) lines(f *ast.FuncDecl) int {
	return s.fset.Position(f.End()).Line - s.fset.Position(f.Type.Pos()).Line + 1
}

// checkPackageComments requires a comment for every package, in the form of godoc.
func checkPackageComments(sources []*source) (complaints []string) {
	documented := map[string]bool{}
	for _, s := range sources {
		if s.isTest() {
			continue
		}
		want := "Package " + s.file.Name.Name + " "
		if s.file.Name.Name == "main" {
			want = "Command "
		}
		documented[s.pkg()] = documented[s.pkg()] || s.file.Doc != nil && strings.HasPrefix(s.file.Doc.Text(), want)
	}
	for pkg, ok := range documented {
		if !ok {
			complaints = append(complaints, fmt.Sprintf("package %q has no comment that says what it is", pkg))
		}
	}
	slices.Sort(complaints)
	return complaints
}

// checkExportedComments requires comments on exported names. The comment of a group of
// constants, variables or types covers the whole group, and that of a type covers its
// constants. Methods with a single short statement, and those of well-known interfaces,
// need none.
func checkExportedComments(s *source) (complaints []string) {
	if s.isTest() || s.file.Name.Name == "main" {
		return nil
	}
	for _, d := range s.file.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Doc == nil && d.Name.IsExported() && !s.speaksForItself(d) {
				complaints = append(complaints, s.at(d.Pos(), "%s needs a comment", d.Name.Name))
			}
		case *ast.GenDecl:
			if d.Doc != nil || d.Tok == token.IMPORT || s.ofDocumentedType(d) {
				continue
			}
			for _, spec := range d.Specs {
				if name := undocumented(spec); name != nil {
					complaints = append(complaints, s.at(name.Pos(), "%s needs a comment", name.Name))
				}
			}
		}
	}
	return complaints
}

// ofDocumentedType reports whether a group lists the values of a type that has a comment
// in the same file.
func (s *source) ofDocumentedType(group *ast.GenDecl) bool {
	first, ok := group.Specs[0].(*ast.ValueSpec)
	if !ok || group.Tok != token.CONST {
		return false
	}
	of, ok := first.Type.(*ast.Ident)
	if !ok {
		return false
	}
	for _, d := range s.file.Decls {
		d, ok := d.(*ast.GenDecl)
		if !ok || d.Tok != token.TYPE {
			continue
		}
		for _, spec := range d.Specs {
			if spec := spec.(*ast.TypeSpec); spec.Name.Name == of.Name {
				return d.Doc != nil || spec.Doc != nil || spec.Comment != nil
			}
		}
	}
	return false
}

// speaksForItself reports whether a function needs no comment.
func (s *source) speaksForItself(f *ast.FuncDecl) bool {
	if f.Recv == nil {
		return false
	}
	receiver := f.Recv.List[0].Type
	if star, ok := receiver.(*ast.StarExpr); ok {
		receiver = star.X
	}
	if index, ok := receiver.(*ast.IndexExpr); ok {
		receiver = index.X
	}
	if name, ok := receiver.(*ast.Ident); ok && !name.IsExported() {
		return true
	}
	if f.Body != nil && len(f.Body.List) == 1 && s.lines(f) <= 3 {
		return true
	}
	return slices.Contains([]string{"Error", "Unwrap", "Is", "String", "Len", "Less", "Swap"}, f.Name.Name)
}

// undocumented returns an exported name of a declaration without a comment, or nil.
func undocumented(spec ast.Spec) *ast.Ident {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		if spec.Doc == nil && spec.Comment == nil && spec.Name.IsExported() {
			return spec.Name
		}
	case *ast.ValueSpec:
		if spec.Doc == nil && spec.Comment == nil {
			if i := slices.IndexFunc(spec.Names, (*ast.Ident).IsExported); i >= 0 {
				return spec.Names[i]
			}
		}
	}
	return nil
}

// notForLibraries lists functions that affect the whole process. Only programs may use
// them.
var notForLibraries = map[string][]string{
	"os":     {"Exit", "Stdin", "Stdout", "Stderr", "Args", "Getenv", "LookupEnv", "Environ", "Setenv", "Unsetenv"},
	"fmt":    {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
	"flag":   {"Parse", "String", "Int", "Bool", "Duration"},
	"signal": {"Notify", "NotifyContext", "Ignore"},
}

// checkQuiet reports libraries that print, exit, or read the environment.
func checkQuiet(s *source) (complaints []string) {
	if s.isTest() || within(s.pkg(), "cmd") || within(s.pkg(), "internal/test/interop") || s.pkg() == "internal/test/s3test" ||
		s.pkg() == "internal/test/benchmain" || s.pkg() == "internal/test/chance" || s.file.Name.Name == "main" {
		return nil
	}
	for n := range ast.Preorder(s.file) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && slices.Contains(notForLibraries[x.Name], n.Sel.Name) {
				complaints = append(complaints, s.at(n.Pos(), "%s.%s is for programs: a library gets what it needs by its options", x.Name, n.Sel.Name))
			}
		case *ast.CallExpr:
			if x, ok := n.Fun.(*ast.Ident); ok && (x.Name == "print" || x.Name == "println") {
				complaints = append(complaints, s.at(n.Pos(), "%s is for programs", x.Name))
			}
		}
	}
	return complaints
}

// checkAtomics requires typed atomics such as atomic.Int64, which cannot be read without
// an atomic load by mistake.
func checkAtomics(s *source) (complaints []string) {
	for n := range ast.Preorder(s.file) {
		f, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		x, ok := f.X.(*ast.Ident)
		if !ok || x.Name != "atomic" {
			continue
		}
		for _, deed := range []string{"Add", "Load", "Store", "Swap", "CompareAndSwap", "And", "Or"} {
			if strings.HasPrefix(f.Sel.Name, deed) {
				complaints = append(complaints, s.at(f.Pos(), "atomic.%s: use a typed atomic", f.Sel.Name))
				break
			}
		}
	}
	return complaints
}

// checkTypedAccess reports the two halves of a hook that the compiler cannot check: an exported variable with any in
// its declared type, and an init function that sets a variable of another package.
func checkTypedAccess(s *source) (complaints []string) {
	if s.isTest() {
		return nil
	}
	for _, d := range s.file.Decls {
		switch d := d.(type) {
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				v, ok := spec.(*ast.ValueSpec)
				if ok && v.Type != nil && slices.ContainsFunc(v.Names, (*ast.Ident).IsExported) && hasAny(v.Type) {
					complaints = append(complaints, s.at(v.Pos(), "%s has any in its type: use owner.Inside", v.Names[0].Name))
				}
			}
		case *ast.FuncDecl:
			if funcName(d) != "init" {
				continue
			}
			for n := range ast.Preorder(d) {
				assignment, ok := n.(*ast.AssignStmt)
				if ok && slices.ContainsFunc(assignment.Lhs, s.isImported) {
					complaints = append(complaints, s.at(n.Pos(), "init sets a variable of another package: use owner.Inside"))
				}
			}
		}
	}
	return complaints
}

// hasAny reports whether a type is the empty interface or contains it.
func hasAny(t ast.Expr) bool {
	for n := range ast.Preorder(t) {
		if name, ok := n.(*ast.Ident); ok && name.Name == "any" {
			return true
		}
		if literal, ok := n.(*ast.InterfaceType); ok && literal.Methods.NumFields() == 0 {
			return true
		}
	}
	return false
}

// isImported reports whether e is a name from a package that the file imports.
func (s *source) isImported(e ast.Expr) bool {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	pkg := types.ExprString(selector.X)
	return slices.ContainsFunc(s.file.Imports, func(i *ast.ImportSpec) bool {
		if i.Name != nil {
			return i.Name.Name == pkg
		}
		return path.Base(strings.Trim(i.Path.Value, `"`)) == pkg
	})
}

// handOvers names, by package and lock, the only function that may unlock it. A
// goroutine that failed to take such a lock waits to be woken by its release.
var handOvers = map[[2]string]string{
	{"internal/partition/wal/journal", "flushMu"}: "release",
}

// checkHandOver reports locks of handOvers that another function unlocks.
func checkHandOver(s *source) (complaints []string) {
	if s.isTest() {
		return nil
	}
	for _, d := range s.file.Decls {
		for n := range ast.Preorder(d) {
			unlock, ok := n.(*ast.SelectorExpr)
			if !ok || unlock.Sel.Name != "Unlock" {
				continue
			}
			lock, ok := unlock.X.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			only := handOvers[[2]string{s.pkg(), lock.Sel.Name}]
			if f, ok := d.(*ast.FuncDecl); only != "" && !(ok && f.Name.Name == only) {
				complaints = append(complaints, s.at(n.Pos(), "only %s may unlock %s: it wakes those who could not take it", only, lock.Sel.Name))
			}
		}
	}
	return complaints
}

// checkFormat reports files that gofmt would change.
func checkFormat(s *source) []string {
	want, err := format.Source(s.content)
	if err != nil {
		return []string{fmt.Sprintf("%s: %v", s.path, err)}
	}
	if !bytes.Equal(s.content, want) {
		return []string{s.path + ": gofmt would change it"}
	}
	return nil
}

// checkPaths reports absolute paths that exist on one machine only.
func checkPaths(s *source) (complaints []string) {
	for n := range ast.Preorder(s.file) {
		l, ok := n.(*ast.BasicLit)
		if !ok || l.Kind != token.STRING {
			continue
		}
		for _, home := range []string{"work", "root", "home"} {
			if strings.HasPrefix(strings.Trim(l.Value, "\"`"), "/"+home+"/") {
				complaints = append(complaints, s.at(l.Pos(), "%s is a place on one machine only", l.Value))
			}
		}
	}
	return complaints
}
