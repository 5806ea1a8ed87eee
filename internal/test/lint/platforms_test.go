package lint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPlatforms checks the types of the module as it is built without tags for other machines. It needs no
// compiler, and skips the function bodies of dependencies, so it takes seconds instead of minutes.
func TestPlatforms(t *testing.T) {
	portable := []string{".", "./broker/brokertest", "./cluster", "./cmd/oncelog"}
	for platform, patterns := range map[string][]string{
		"linux/arm64":   {"-test", "./..."},
		"linux/386":     portable,
		"darwin/arm64":  portable,
		"windows/amd64": portable,
	} {
		t.Run(platform, func(t *testing.T) {
			t.Parallel()
			for _, complaint := range checkTypes(t, root, platform, patterns...) {
				t.Error(complaint)
			}
		})
	}
}

func TestPlatforms_FindsWhatOnlyLinuxHas(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"go.mod": "module " + module + "\n",
		"a.go":   "package a\nimport \"syscall\"\nfunc f() error { return syscall.Fdatasync(1) }\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got := checkTypes(t, dir, "linux/arm64", "."); len(got) != 0 {
		t.Errorf("for Linux: %q, want no complaint", got)
	}
	if got := checkTypes(t, dir, "windows/amd64", "."); len(got) != 1 || !strings.Contains(got[0], "Fdatasync") {
		t.Errorf("for Windows: %q, want one complaint about Fdatasync", got)
	}
}

// listed is what go list says of a package.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
}

// importFunc is a types.Importer.
type importFunc func(path string) (*types.Package, error)

func (f importFunc) Import(path string) (*types.Package, error) { return f(path) }

// checkTypes returns the type errors and the unaligned counters of some packages of the module in dir, for a system and
// processor.
func checkTypes(t *testing.T, dir, platform string, patterns ...string) (complaints []string) {
	t.Helper()
	system, arch, _ := strings.Cut(platform, "/")
	args := append([]string{"list", "-tags=", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap"}, patterns...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
	list, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	fset, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
	counters := counters{}
	for d := json.NewDecoder(bytes.NewReader(list)); d.More(); { // A package comes after those that it imports.
		var p listed
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if checked[p.ImportPath] != nil || strings.HasSuffix(p.ImportPath, ".test") {
			continue
		}
		config := types.Config{
			Sizes:            types.SizesFor("gc", arch),
			IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module),
			Error:            func(err error) { complaints = append(complaints, err.Error()) },
			Importer: importFunc(func(path string) (*types.Package, error) {
				if pkg := checked[cmp.Or(p.ImportMap[path], path)]; pkg != nil {
					return pkg, nil
				}
				return nil, fmt.Errorf("go list did not name %s", path)
			}),
		}
		path, _, _ := strings.Cut(p.ImportPath, " ") // without the test that it is built for
		files, info := p.parse(t, fset), &types.Info{}
		if config.IgnoreFuncBodies {
			counters.collect(path, files)
		} else if config.Sizes.Sizeof(types.Typ[types.Int]) < 8 {
			info.Types = map[ast.Expr]types.TypeAndValue{}
		}
		checked[p.ImportPath], _ = config.Check(path, fset, files, info) // Error has the errors.
		complaints = append(complaints, counters.unaligned(fset, info, config.Sizes)...)
	}
	return complaints
}

func (p *listed) parse(t *testing.T, fset *token.FileSet) (files []*ast.File) {
	t.Helper()
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}
