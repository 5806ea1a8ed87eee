package lint

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDeprecated_Unused fails if code other than tests uses a deprecated name of the module. A
// deprecated declaration may, and so may the methods of a deprecated type and package hook. Names that only a
// store or the command needs are deprecated for programs alone.
func TestDeprecated_Unused(t *testing.T) {
	old, folders := deprecations{}, map[string][]*source{}
	for _, s := range load(t) {
		if built, err := build.Default.MatchFile(filepath.Join(root, s.pkg()), path.Base(s.path)); err != nil {
			t.Fatal(err)
		} else if built && !s.isTest() {
			old.collect(s)
			folders[s.pkg()] = append(folders[s.pkg()], s)
		}
	}
	if !old[module+" Store.Partition"] || !old[module+"/log Owner"] {
		t.Fatalf("found only these deprecated names: %v", old)
	}
	from := compiled(t, slices.Collect(maps.Keys(folders)))
	for _, sources := range folders {
		for _, complaint := range old.uses(t, from, sources) {
			// The comment of hook.Log explains why it needs log.Hold.
			if sources[0].pkg() != "internal/store/hook" || !strings.Contains(complaint, "/log Hold is") {
				t.Error(complaint)
			}
		}
	}

	caller, err := parse("bench/x.go", []byte("package bench\nimport \""+module+"\"\nvar f = new(oncelog.Store).Partition\nvar p = oncelog.OffsetCommit{}.Partition\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got := old.uses(t, from, []*source{caller}); len(got) != 1 || !strings.Contains(got[0], "x.go:3") {
		t.Errorf("for one use of Store.Partition: %q", got)
	}
}

// forModule marks the names that the module itself goes on using.
var forModule = regexp.MustCompile(`\nDeprecated: only (a store|the command) needs this\.`)

// deprecations has names as "package Name", "package Type.Method" or "package .Field".
type deprecations map[string]bool

// collect adds the deprecated names of a file.
func (old deprecations) collect(s *source) {
	add := func(name string, comments ...*ast.CommentGroup) {
		for _, c := range comments {
			text := "\n" + c.Text()
			if strings.Contains(text, "\nDeprecated: ") && !forModule.MatchString(text) {
				old[path.Join(module, s.pkg())+" "+name] = true
			}
		}
	}
	var group *ast.CommentGroup // of the declaration that the next specifications are in
	for n := range ast.Preorder(s.file) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(funcName(n), n.Doc)
		case *ast.GenDecl:
			group = n.Doc
		case *ast.TypeSpec:
			add(n.Name.Name, group, n.Doc, n.Comment)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				add(name.Name, group, n.Doc, n.Comment)
			}
		case *ast.Field:
			for _, name := range n.Names {
				add("."+name.Name, n.Doc, n.Comment)
			}
		}
	}
}

// funcName returns "Name" or "Type.Method".
func funcName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}

// uses reports where the files of one package use deprecated names.
func (old deprecations) uses(t *testing.T, from types.Importer, sources []*source) (complaints []string) {
	pkg, fset := path.Join(module, sources[0].pkg()), token.NewFileSet()
	var files []*ast.File
	for _, s := range sources { // the checker needs the positions of all in one set
		file, err := parser.ParseFile(fset, s.path, s.content, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: from}).Check(pkg, fset, files, info); err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				receiver, _, _ := strings.Cut(funcName(f), ".")
				if old[pkg+" "+funcName(f)] || old[pkg+" "+receiver] {
					continue
				}
			}
			for n := range ast.Preorder(d) {
				if id, ok := n.(*ast.Ident); ok && old[qualified(info.Uses[id])] {
					complaints = append(complaints, fset.Position(id.Pos()).String()+": "+qualified(info.Uses[id])+" is deprecated: its comment names what to use")
				}
			}
		}
	}
	return complaints
}

// qualified returns the name that an object has in deprecations, or "".
func qualified(o types.Object) string {
	if o == nil || o.Pkg() == nil || !o.Exported() {
		return ""
	}
	name := o.Name()
	if v, ok := o.(*types.Var); ok && v.IsField() {
		name = "." + name
	}
	if f, ok := o.(*types.Func); ok && f.Signature().Recv() != nil {
		receiver := types.TypeString(f.Signature().Recv().Type(), types.RelativeTo(o.Pkg()))
		name = strings.TrimPrefix(receiver, "*") + "." + name
	}
	return o.Pkg().Path() + " " + name
}
