package lint

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var updateAPI = flag.Bool("api", false, "write the listings of the exported API anew")

// public lists the packages whose exported API is promised. Where a type has several
// names, an entry uses that of the first of them.
var public = []string{"", "batch", "index", "log", "txn", "log/bucket", "log/bucket/s3bucket", "broker/errorcode", "broker", "broker/brokertest", "cluster", "txn/sqltx"}

// apiFile returns the listing of a public package.
func apiFile(pkg string) string {
	if pkg == "" {
		pkg = "oncelog"
	}
	return filepath.Join("testdata", "api", pkg+".txt")
}

// TestAPI_Listed fails for any difference between the exported API and its listings, so that each change of the API
// is a decision.
func TestAPI_Listed(t *testing.T) {
	a := loadAPI(t)
	for _, pkg := range public {
		now := slices.Sorted(slices.Values(a.entries(pkg)))
		if *updateAPI {
			if err := os.WriteFile(apiFile(pkg), []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		content, err := os.ReadFile(apiFile(pkg))
		if err != nil {
			t.Fatal(err)
		}
		listed := strings.Split(strings.TrimSpace(string(content)), "\n")
		for _, line := range listed {
			if !slices.Contains(now, line) {
				t.Errorf("package %q: gone or changed: %s\nIf users gain by that, put the upgrade step into the changelog, and run \"make api\".", pkg, line)
			}
		}
		for _, line := range now {
			if !slices.Contains(listed, line) {
				t.Errorf("package %q: new: %s\nIf users need it, run \"make api\". Otherwise put it behind owner.Inside.", pkg, line)
			}
		}
	}
}

// api is the exported API of the public packages.
type api struct {
	packages map[string]*types.Package // by folder
	names    map[string]string         // of types: by each name with its path, the one that entries use
	from     types.Importer
}

// loadAPI reads the API from what the compiler exports.
func loadAPI(t *testing.T) *api {
	t.Helper()
	from := compiled(t, public)
	a := &api{packages: map[string]*types.Package{}, names: map[string]string{}, from: from}
	for _, pkg := range public {
		var err error
		if a.packages[pkg], err = from.Import(path.Join(module, pkg)); err != nil {
			t.Fatal(err)
		}
		a.name(pkg)
	}
	return a
}

// compiled returns an importer of what the compiler exports for folders of the module and their
// dependencies.
func compiled(t *testing.T, folders []string) types.Importer {
	t.Helper()
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}"}
	for _, pkg := range folders {
		args = append(args, path.Join(module, pkg))
	}
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	list, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exports := map[string]string{}
	for s := bufio.NewScanner(bytes.NewReader(list)); s.Scan(); {
		name, file, _ := strings.Cut(s.Text(), "\t")
		exports[name] = file
	}
	return importer.ForCompiler(token.NewFileSet(), "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
}

// name chooses the names of the types of a package. A name that is listed comes before one
// that is not, so that a new name changes no entry.
func (a *api) name(pkg string) {
	listed, _ := os.ReadFile(apiFile(pkg)) // there is none before the first update
	scope := a.packages[pkg].Scope()
	for _, known := range []bool{true, false} {
		for _, name := range scope.Names() {
			o, ok := scope.Lookup(name).(*types.TypeName)
			if !ok || !o.Exported() || bytes.Contains(listed, []byte("type "+name+" ")) != known {
				continue
			}
			short := o.Pkg().Name() + "." + name
			if n, ok := types.Unalias(o.Type()).(*types.Named); ok && n.Obj().Pkg() != nil {
				full := n.Obj().Pkg().Path() + "." + n.Obj().Name()
				if a.names[full] == "" {
					a.names[full] = short
				}
				short = a.names[full]
			}
			a.names[o.Pkg().Path()+"."+name] = short
		}
	}
}

var ourType = regexp.MustCompile(regexp.QuoteMeta(module) + `[\w/]*\.\w+`)

// typeOf prints a type. Names of parameters are left out: they may change.
func (a *api) typeOf(t types.Type) string {
	if f, ok := t.(*types.Signature); ok {
		t = types.NewSignatureType(nil, nil, slices.Collect(f.TypeParams().TypeParams()), unnamed(f.Params()), unnamed(f.Results()), f.Variadic())
	}
	return ourType.ReplaceAllStringFunc(types.TypeString(t, nil), a.short)
}

// short returns the name that entries use for a type. Internal packages have aliases of
// public types.
func (a *api) short(name string) string {
	if short := a.names[name]; short != "" {
		return short
	}
	folder, typeName, _ := strings.CutLast(name, ".")
	pkg, err := a.from.Import(folder)
	if err != nil {
		return name
	}
	if o, ok := pkg.Scope().Lookup(typeName).(*types.TypeName); ok && o.IsAlias() {
		return a.typeOf(types.Unalias(o.Type()))
	}
	return name
}

func unnamed(t *types.Tuple) *types.Tuple {
	var list []*types.Var
	for v := range t.Variables() {
		list = append(list, types.NewParam(token.NoPos, nil, "", v.Type()))
	}
	return types.NewTuple(list...)
}

// entries lists what a package exports, a line each.
func (a *api) entries(pkg string) (list []string) {
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	scope := a.packages[pkg].Scope()
	for _, name := range scope.Names() {
		o := scope.Lookup(name)
		if !o.Exported() {
			continue
		}
		switch o := o.(type) {
		case *types.Const:
			add("const %s %s", name, a.typeOf(o.Type()))
		case *types.Var:
			add("var %s %s", name, a.typeOf(o.Type()))
		case *types.Func:
			add("func %s%s", name, strings.TrimPrefix(a.typeOf(o.Type()), "func"))
		case *types.TypeName:
			a.typeEntries(o, add)
		}
	}
	return list
}

// typeEntries lists a type with its fields and methods. An interface is one entry: a new
// method would break those who implement it. A type that is comparable has an entry for that,
// because even a private field can break programs that use == or a map key.
func (a *api) typeEntries(o *types.TypeName, add func(string, ...any)) {
	name, t := o.Name(), o.Type()
	switch u := t.Underlying().(type) {
	case *types.Interface:
		add("type %s %s", name, a.typeOf(u))
		return
	case *types.Struct:
		add("type %s struct", name)
		for f := range u.Fields() {
			if f.Exported() {
				add("type %s struct, %s %s", name, f.Name(), a.typeOf(f.Type()))
			}
		}
	default:
		add("type %s %s", name, a.typeOf(u))
	}
	if types.Comparable(t) {
		add("type %s is comparable", name)
	}
	values := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		receiver := "*" + name
		if values.Lookup(nil, m.Obj().Name()) != nil {
			receiver = name
		}
		add("method (%s) %s%s", receiver, m.Obj().Name(), strings.TrimPrefix(a.typeOf(m.Type()), "func"))
	}
}

// TestAPI_OwnTypes fails for an exported alias that leads into an internal package other than storage, which has
// the types that the public packages share. An alias to a struct
// repeats the fields in its comment, for those who read go doc of one package.
func TestAPI_OwnTypes(t *testing.T) {
	a, sources := loadAPI(t), load(t)
	for _, pkg := range public {
		scope := a.packages[pkg].Scope()
		for _, name := range scope.Names() {
			o, ok := scope.Lookup(name).(*types.TypeName)
			if !ok || !o.Exported() || !o.IsAlias() {
				continue
			}
			n, ok := types.Unalias(o.Type()).(*types.Named)
			if !ok || n.Obj().Pkg() == nil {
				continue
			}
			if from := n.Obj().Pkg().Path(); strings.HasPrefix(from, module+"/internal/") && from != module+"/internal/storage" {
				t.Errorf("%s.%s is %s: define it in a public package", o.Pkg().Name(), name, n)
			}
			u, ok := n.Underlying().(*types.Struct)
			if !ok {
				continue
			}
			comment := commentOf(sources, pkg, name)
			for f := range u.Fields() {
				if f.Exported() && !regexp.MustCompile(`\b`+f.Name()+`\b`).MatchString(comment) {
					t.Errorf("%s.%s is an alias of %s, and its comment does not show the field %s", o.Pkg().Name(), name, n, f.Name())
				}
			}
		}
	}
}

// commentOf returns the comment of a type declaration.
func commentOf(sources []*source, pkg, name string) string {
	for _, s := range sources {
		if s.pkg() != pkg || s.isTest() {
			continue
		}
		for _, d := range s.file.Decls {
			d, ok := d.(*ast.GenDecl)
			if !ok || d.Tok != token.TYPE {
				continue
			}
			for _, spec := range d.Specs {
				if spec := spec.(*ast.TypeSpec); spec.Name.Name == name {
					return d.Doc.Text() + spec.Doc.Text()
				}
			}
		}
	}
	return ""
}
