package lint

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file checks the manual's commands of make and go, and the syntax of its scripts.
// TestSuggestions_WorkAsPrinted in cmd/oncelog checks the command lines of oncelog itself.

var (
	fencePattern = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	// toolPattern matches a command of make or go, up to the shell syntax or the comment after it.
	toolPattern = regexp.MustCompile(`(?:^|\| |&& )(?:[A-Z_]+=\S+ )*((?:make|go) (?:"[^"]*"|'[^']*'|[^|&#>"'])+)`)
	wordPattern = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
	// filePattern matches a path in the repository, which may end with alternatives in braces.
	filePattern = regexp.MustCompile(`(?:^| )((?:cmd|scripts|testdata|\.ci)/[\w./-]+)(?:\{([\w,]+)\})?`)
	pagePattern = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)
)

// goFlags has the flags of go test that the manual uses. A package must define any other flag.
var goFlags = []string{"C", "bench", "benchtime", "count", "run", "short", "tags", "v"}

// scriptsOf returns the shell code in the blocks of a page, without prompts and output, and its inline code.
func scriptsOf(page string) (scripts, inline []string) {
	page = strings.ReplaceAll(page, "\\\n", " ")
	for _, block := range fencePattern.FindAllStringSubmatch(page, -1) {
		language, code := block[1], block[2]
		if language == "sh" {
			scripts = append(scripts, code)
		}
		for line := range strings.Lines(code) {
			command, hasPrompt := strings.CutPrefix(strings.TrimSpace(line), "$ ")
			if hasPrompt && language == "console" {
				scripts = append(scripts, command)
			}
		}
	}
	for _, code := range codePattern.FindAllString(fencePattern.ReplaceAllString(page, ""), -1) {
		inline = append(inline, strings.Trim(code, "`"))
	}
	return scripts, inline
}

// checkCommands returns complaints about the commands of a page.
func checkCommands(page string) (complaints []string) {
	scripts, inline := scriptsOf(page)
	syntax := exec.Command("bash", "-n")
	syntax.Stdin = strings.NewReader(strings.Join(scripts, "\n"))
	if out, err := syntax.CombinedOutput(); err != nil {
		complaints = append(complaints, fmt.Sprintf("bash refuses the commands: %v: %s", err, out))
	}
	lines := strings.Split(strings.Join(slices.Concat(scripts, inline), "\n"), "\n")
	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		line = strings.TrimSpace(line)
		if err := checkCommandLine(line); err != nil {
			complaints = append(complaints, fmt.Sprintf("%s: %v", line, err))
		}
	}
	return complaints
}

func checkCommandLine(line string) error {
	for _, m := range filePattern.FindAllStringSubmatch(line, -1) {
		for ending := range strings.SplitSeq(m[2], ",") {
			if _, err := os.Stat(filepath.Join(root, m[1]+ending)); err != nil {
				return err
			}
		}
	}
	for _, m := range toolPattern.FindAllStringSubmatch(line, -1) {
		words := wordPattern.FindAllString(m[1], -1)
		check := checkGo
		if words[0] == "make" {
			check = checkMake
		}
		if err := check(words[1:]); err != nil {
			return err
		}
	}
	return nil
}

// checkMake requires that the Makefile has each target, and uses each variable.
func checkMake(args []string) error {
	var makefile []byte
	for _, name := range []string{"Makefile", "scripts/suites.mk", "scripts/bench.mk"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return err
		}
		makefile = append(makefile, text...)
	}
	for _, arg := range args {
		want := "\n" + arg + ":"
		if name, _, isVariable := strings.Cut(arg, "="); isVariable {
			want = "$(" + name + ")"
		}
		if !strings.Contains(string(makefile), want) {
			return fmt.Errorf("the Makefile has no %s", strings.TrimSpace(want))
		}
	}
	return nil
}

// checkGo runs go doc. Other commands take too long, so it checks only what they name.
func checkGo(args []string) error {
	if len(args) == 0 {
		return nil
	}
	switch args[0] {
	case "doc":
		doc := exec.Command("go", args...)
		doc.Dir = root
		if out, err := doc.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	case "build", "install", "run", "test":
		return checkPackageArguments(args[0], args[1:])
	}
	return nil
}

// checkPackageArguments requires that the package exists. For go test, the package must also
// have the flags, and the tests or benchmarks.
func checkPackageArguments(verb string, args []string) error {
	dir := root
	if len(args) > 1 && args[0] == "-C" {
		dir = filepath.Join(root, args[1])
	}
	at := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "./") })
	if at < 0 || args[at] == "./..." {
		return nil
	}
	files, err := filepath.Glob(filepath.Join(dir, args[at], "*.go"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("there is no package %s", args[at])
	}
	if verb != "test" {
		return nil
	}
	var code []byte
	for _, name := range files {
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		code = append(code, content...)
	}
	return checkTestFlags(args, string(code))
}

func checkTestFlags(args []string, code string) error {
	prefixes := map[string]string{"run": "Test", "bench": "Benchmark"}
	for i, arg := range args {
		flag, isFlag := strings.CutPrefix(arg, "-")
		if !isFlag {
			continue
		}
		flag, _, _ = strings.Cut(flag, "=")
		definition := regexp.MustCompile(`flag\.\w+\((&[\w.]+, )?"` + regexp.QuoteMeta(flag) + `"`)
		if !slices.Contains(goFlags, flag) && !definition.MatchString(code) {
			return fmt.Errorf("the package has no flag -%s", flag)
		}
		if prefixes[flag] == "" || i+1 == len(args) || args[i+1] == "'^$'" {
			continue
		}
		function, _, _ := strings.Cut(strings.Trim(args[i+1], "'"), "/") // The rest selects subtests.
		selected, err := regexp.Compile(function)
		if err != nil {
			return err
		}
		functions := regexp.MustCompile(`\nfunc (`+prefixes[flag]+`\w*)`).FindAllStringSubmatch(code, -1)
		if !slices.ContainsFunc(functions, func(m []string) bool { return selected.MatchString(m[1]) }) {
			return fmt.Errorf("-%s %s selects nothing", flag, selected)
		}
	}
	return nil
}

// filesBelow returns the content of all files below some paths of the repository, by their names.
func filesBelow(t *testing.T, places ...string) map[string]string {
	files := map[string]string{}
	tree := os.DirFS(root)
	for _, place := range places {
		err := fs.WalkDir(tree, place, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			content, err := fs.ReadFile(tree, name)
			files[name] = string(content)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func TestDocuments_Commands(t *testing.T) {
	files := filesBelow(t, "README.md", "CONTRIBUTING.md", "docs", suitesIndex, "scripts/README.md")
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if filepath.Ext(name) != ".md" {
			continue
		}
		for _, complaint := range checkCommands(files[name]) {
			t.Errorf("%s: %s", name, complaint)
		}
	}
}

// TestDocuments_BenchmarkCommands checks the commands that the comment of package bench lists.
func TestDocuments_BenchmarkCommands(t *testing.T) {
	const name = "bench/doc.go"
	checked := 0
	for line := range strings.Lines(filesBelow(t, name)[name]) {
		command, isCode := strings.CutPrefix(strings.TrimSpace(line), "//\t")
		if !isCode || !toolPattern.MatchString(command) {
			continue
		}
		checked++
		if err := checkCommandLine(command); err != nil {
			t.Errorf("%s: %s: %v", name, command, err)
		}
	}
	if checked == 0 {
		t.Errorf("%s lists no commands", name)
	}
}

// TestDocuments_NamedPages checks the pages that help texts, comments, alerts and manifests name.
func TestDocuments_NamedPages(t *testing.T) {
	files := filesBelow(t, "cmd/oncelog/deploy")
	for _, s := range load(t) {
		if s.pkg() != "internal/test/lint" { // Its examples name pages that do not exist.
			files[s.path] = string(s.content)
		}
	}
	top := newDocument("README.md", "")
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, page := range pagePattern.FindAllString(files[name], -1) {
			if err := top.follow(page); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestDocuments_WrongCommands(t *testing.T) {
	for page, want := range map[string]string{
		"`make test PKG=./log`, `go doc . Store.Append`, `go test -run Documents ./internal/test/lint`": "",
		"```console\n$ cp cmd/oncelog/deploy/oncelog.{service,socket} /etc\nmake (output\n```":          "",

		"`make tests`":                                    "has no tests:",
		"`make test PACKAGE=./log`":                       "has no $(PACKAGE)",
		"`go doc . Store.Gone`":                           "exit status",
		"```sh\ncd x && go build ./gone\n```":             "no package ./gone",
		"`go run -C bench ./log`":                         "no package ./log",
		"`A=b go test ./log -gone=1`":                     "no flag -gone",
		"`go test -run '^$' -bench 'NoSuch$' ./log`":      "selects nothing",
		"```console\n$ cp cmd/oncelog/{main,gone}\n```":   "no such file",
		"```sh\ndocker build -f cmd/gone/Dockerfile\n```": "no such file",
		"```sh\nfor N in 1 2; do\n```":                    "bash refuses",
	} {
		got := strings.Join(checkCommands(page), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", page, got, want)
		}
	}
}
