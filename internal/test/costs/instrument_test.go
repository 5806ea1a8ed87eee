package costs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	module      = "github.com/oncelog/oncelog"
	counterPath = module + "/internal/test/costs/counter"
)

// uncounted names the packages whose statements say nothing about the product. The first has the file system in memory,
// the second has the seeded bugs, and the others depend on the processor or the machine.
var uncounted = []string{"vfs", "plant", "crc32c", "claim", "cgroup", "mounts"}

// An overlay is the file for the go command's flag of that name. It maps source files to their replacements.
type overlay struct{ Replace map[string]string }

// goCommand runs the go command, and returns its output.
func goCommand(args ...string) string {
	var complaints strings.Builder
	cmd := exec.Command("go", args...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		panic(fmt.Errorf("%v: %w\n%s", cmd, err, &complaints))
	}
	return string(out)
}

// buildInstrumented compiles this suite in dir, with a product that counts its statements, and returns the program.
func buildInstrumented(dir string) string {
	files, tags := instrumentPackages(dir, module+"/broker")
	return compile(dir, files, "test", "-c", "-vet=off", tags)
}

// exitSource is a file that buildCommand adds to the command.
const exitSource = `package main

import (
	"os"
	"runtime"

	"` + counterPath + `"
)

func exitWithCounts(code int) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	println(m.Mallocs, m.TotalAlloc, counter.Statements)
	os.Exit(code)
}
`

// buildCommand compiles the command oncelog in dir, and returns the program. It prints its counts when it exits.
func buildCommand(dir string) string {
	const command = module + "/cmd/oncelog"
	files, tags := instrumentPackages(dir, command)
	folder := strings.TrimSpace(goCommand("list", "-f", "{{.Dir}}", command))
	main, exit := files.Replace[filepath.Join(folder, "main.go")], filepath.Join(dir, "exit.go")
	source := strings.ReplaceAll(string(must(os.ReadFile(main))), "os.Exit(", "exitWithCounts(")
	check(os.WriteFile(main, []byte(source), 0o644))
	check(os.WriteFile(exit, []byte(exitSource), 0o644))
	files.Replace[filepath.Join(folder, "exit_with_counts.go")] = exit
	return compile(dir, files, "build", "-buildvcs=false", tags, command)
}

// compile runs a verb of the go command with an overlay, and returns the program.
func compile(dir string, files overlay, verb string, args ...string) string {
	listing, program := filepath.Join(dir, "instrumented.json"), filepath.Join(dir, "instrumented")
	check(os.WriteFile(listing, must(json.Marshal(files)), 0o644))
	flags := []string{verb, "-overlay", listing, "-gcflags=" + module + "/...=-l -dwarf=false", "-ldflags=-s -w", "-o", program}
	goCommand(append(flags, args...)...)
	return program
}

// instrumentPackages writes copies of a package and of its dependencies to dir, which count their statements.
// Package slices is replaced with a copy that counts too, because a call of it often hides a loop.
//
// The tags leave out the invariants, whose loops are no cost of the product. Other modules and the standard
// library come from Go's build cache.
func instrumentPackages(dir, root string) (files overlay, tags string) {
	files, tags = overlay{Replace: map[string]string{}}, "-tags="
	if seeded != nil {
		files, tags = seeded.overlay(dir), "-tags=plant"
	}
	here := must(os.Getwd())
	list := goCommand("list", tags, "-deps", "-f", "{{range .GoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}\n{{end}}", root)
	for line := range strings.Lines(list) {
		importPath, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		source, isPatched := files.Replace[name]
		if !isPatched {
			source = name
		}
		isProduct := strings.HasPrefix(importPath, module) && !slices.Contains(uncounted, path.Base(importPath))
		if importPath == "slices" {
			name = filepath.Join(here, "counter", "slices", filepath.Base(name))
		} else if !isProduct {
			continue
		}
		files.Replace[name] = filepath.Join(dir, fmt.Sprintf("%x.go", sha256.Sum256([]byte(name))))
		check(os.WriteFile(files.Replace[name], instrument(name, must(os.ReadFile(source))), 0o644))
	}
	return files, tags
}

// instrument returns a source file that adds to the counts of package counter. All lines keep their numbers.
func instrument(name string, source []byte) []byte {
	file := must(parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution))
	insertions := map[token.Pos]string{}
	add := func(at token.Pos, n int) { insertions[at] += fmt.Sprintf("_counter.Statements += %d; ", n) }
	addWait := func(at token.Pos) { insertions[at] += "_counter.Waits++; " }
	addRuns := func(list []ast.Stmt) {
		for _, s := range list {
			if isWait(s) {
				addWait(s.Pos())
			}
		}
		for len(list) > 0 {
			n := straightRun(list)
			add(list[0].Pos(), n)
			list = list[n:]
		}
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.BlockStmt:
			if !slices.ContainsFunc(node.List, isClause) {
				addRuns(node.List)
			}
		case *ast.CaseClause:
			addRuns(node.Body)
		case *ast.CommClause:
			addRuns(node.Body)
		case *ast.ForStmt:
			add(node.Body.Lbrace+1, 1)
		case *ast.RangeStmt:
			add(node.Body.Lbrace+1, 1)
			if ticks.MatchString(types.ExprString(node.X)) {
				addWait(node.Body.Lbrace + 1)
			}
		}
	}
	if len(insertions) > 0 {
		insertions[file.Name.End()] = fmt.Sprintf("; import _counter %q", counterPath)
	}
	for _, i := range file.Imports {
		if i.Path.Value == `"slices"` {
			insertions[i.Path.Pos()+1] = counterPath + "/"
		}
	}
	var result []byte
	copied := 0
	for _, at := range slices.Sorted(maps.Keys(insertions)) {
		pos := int(at - file.FileStart)
		result = append(result, source[copied:pos]...)
		result = append(result, insertions[at]...)
		copied = pos
	}
	return append(result, source[copied:]...)
}

// straightRun returns how many statements of a list are certain to run if the first one does.
func straightRun(list []ast.Stmt) int {
	for i, s := range list {
		switch s.(type) {
		case *ast.AssignStmt, *ast.DeclStmt, *ast.ExprStmt, *ast.IncDecStmt, *ast.SendStmt, *ast.DeferStmt, *ast.GoStmt:
		default:
			return i + 1
		}
	}
	return len(list)
}

var (
	ticks   = regexp.MustCompile(`\.C$|^time\.Tick\(`)
	waiting = regexp.MustCompile(`^<-|^time\.Sleep\(`)
)

// isWait reports whether a statement waits for a channel or a timer.
func isWait(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.SelectStmt:
		return !slices.ContainsFunc(s.Body.List, func(c ast.Stmt) bool { return c.(*ast.CommClause).Comm == nil })
	case *ast.ExprStmt:
		return waiting.MatchString(types.ExprString(s.X))
	case *ast.AssignStmt:
		return waiting.MatchString(types.ExprString(s.Rhs[0]))
	}
	return false
}

// isClause reports whether a statement is a case of a switch or a select.
func isClause(s ast.Stmt) bool {
	switch s.(type) {
	case *ast.CaseClause, *ast.CommClause:
		return true
	}
	return false
}
