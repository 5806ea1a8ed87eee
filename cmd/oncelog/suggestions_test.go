package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// suggestion is a command line that a message, a help text or a page shows.
type suggestion struct {
	place string
	line  string // without the name of the program
	whole bool   // it is an example to be run, and does not merely name a command or a flag
	// mayBeProse is set if only the name of a command shows that the line is no sentence about the program.
	mayBeProse bool
}

// unknownWord stands for a value that is filled in at run time.
const unknownWord = "VALUE"

var (
	// mentioned matches a command between quotes or in code markup.
	mentioned = regexp.MustCompile("'oncelog ([^'\n]+)'|`oncelog ([^`\n]+)`|<(?:code|pre)[^>]*>oncelog ([^<]+)<")
	// advised matches a command at the start of a text, or after the words that introduce it.
	advised = regexp.MustCompile(`(?m)(?:^|: |[Rr]un |[Ss]ee |with )oncelog ([a-z][^\n]*)`)
	// typed matches a command in a script or an example.
	typed = regexp.MustCompile(`(?m)(?:^\s*(?:\$ )?|\| |&& |\$\(|<\(|sudo |-- |exec (?:[A-Z]+ )?)(?:[A-Z_]+=\S+ )*(?:bin/|/|go run ./cmd/)?oncelog ([a-z-][^\n]*)`)
	// imageRun matches the flags that the container image passes to the command serve.
	imageRun = regexp.MustCompile(`docker run .* oncelog (--[^\n]*)`)
	// imageCommand matches a command that the container image runs instead.
	imageCommand = regexp.MustCompile(`docker run .*? oncelog ([a-z][^\n]*)`)

	// commandEnd matches the prose or the shell syntax after a command.
	commandEnd  = regexp.MustCompile(`\b[,;.:]( |$)|\)|\s(\d?[<>]|[|&#(])`)
	placeholder = regexp.MustCompile(`^[$A-Z]`)
	bareFlag    = regexp.MustCompile(`^-(-[^=]+|[A-Za-z])$`)
	quoted      = regexp.MustCompile(`\$\([^)]*\)|"[^"]*"|'[^']*'`)
	continued   = regexp.MustCompile(`\\\n\s*`)
	formatVerb  = regexp.MustCompile(`%(\[\d\])?[.\d]*[sdvqx]|{{[^}]*}}`)
	inlineCode  = regexp.MustCompile("`[^`\n]+`")
	codeBlock   = regexp.MustCompile("(?ms)^\\s*```(\\w*)\n.*?^\\s*```")
)

// findSuggestions returns the commands that a pattern finds in a text.
func findSuggestions(pattern *regexp.Regexp, place, text string) (all []suggestion) {
	for _, found := range pattern.FindAllStringSubmatch(continued.ReplaceAllString(text, ""), -1) {
		line := quoted.ReplaceAllString(strings.Join(found[1:], ""), unknownWord)
		if end := commandEnd.FindStringIndex(strings.ReplaceAll(line, "...", "___")); end != nil {
			line = line[:end[0]]
		} else if strings.HasSuffix(line, " ") { // The program appends a value.
			line += unknownWord
		}
		all = append(all, suggestion{place, line, pattern != mentioned, pattern == advised})
	}
	return all
}

// goTexts returns the string constants of a Go file. A concatenation is one text.
func goTexts(t *testing.T, path string) (texts []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	noError(t, err)
	var textOf func(e ast.Expr) string
	textOf = func(e ast.Expr) string {
		if sum, is := e.(*ast.BinaryExpr); is && sum.Op == token.ADD {
			return textOf(sum.X) + textOf(sum.Y)
		}
		if literal, is := e.(*ast.BasicLit); is && literal.Kind == token.STRING {
			text, err := strconv.Unquote(literal.Value)
			noError(t, err)
			return formatVerb.ReplaceAllString(text, unknownWord)
		}
		ast.Inspect(e, func(n ast.Node) bool { // The arguments of a call are texts of their own.
			if literal, is := n.(*ast.BasicLit); is && literal.Kind == token.STRING {
				texts = append(texts, textOf(literal))
			}
			return true
		})
		return unknownWord
	}
	ast.Inspect(file, func(n ast.Node) bool {
		sum, isSum := n.(*ast.BinaryExpr)
		if _, isLiteral := n.(*ast.BasicLit); !isLiteral && (!isSum || sum.Op != token.ADD) {
			return true
		}
		text := textOf(n.(ast.Expr))
		texts = append(texts, text)
		return false
	})
	return texts
}

// suggestionsIn returns the commands in a file of the repository.
func suggestionsIn(t *testing.T, path string) (all []suggestion) {
	switch filepath.Ext(path) {
	case ".go":
		for _, text := range goTexts(t, path) {
			all = slices.Concat(all, findSuggestions(mentioned, path, text), findSuggestions(advised, path, text))
		}
	case ".md", ".gohtml", ".yaml":
		content, err := os.ReadFile(path)
		noError(t, err)
		text := formatVerb.ReplaceAllString(string(content), unknownWord)
		for _, block := range codeBlock.FindAllStringSubmatch(continued.ReplaceAllString(text, ""), -1) {
			for line := range strings.Lines(block[0]) {
				if block[1] == "sh" || block[1] == "bash" || strings.HasPrefix(strings.TrimSpace(line), "$ ") {
					line = imageRun.ReplaceAllString(line, "oncelog serve --data /data $1")
					all = append(all, findSuggestions(typed, path, imageCommand.ReplaceAllString(line, "oncelog $1"))...)
				}
			}
		}
		text = withProgramName(text)
		if all = append(all, findSuggestions(mentioned, path, text)...); filepath.Ext(path) == ".yaml" {
			all = append(all, findSuggestions(advised, path, strings.ReplaceAll(text, `"`, "\n"))...)
		}
	}
	return all
}

// withProgramName completes the inline code of a text that begins with a command, such as "cluster status".
func withProgramName(text string) string {
	commands := newRootCommand().Commands()
	return inlineCode.ReplaceAllStringFunc(text, func(code string) string {
		first, _, hasMore := strings.Cut(code[1:], " ")
		if hasMore && slices.ContainsFunc(commands, func(cmd *cobra.Command) bool { return cmd.Name() == first }) {
			return "`oncelog " + code[1:]
		}
		return code
	})
}

// lenientValue is the value of a flag that also accepts placeholders.
type lenientValue struct{ pflag.Value }

func (v lenientValue) Set(text string) error {
	if err := v.Value.Set(text); err != nil && !placeholder.MatchString(text) {
		return err
	}
	return nil
}

// check returns why a command line would be refused.
func (s suggestion) check() error {
	words := strings.Fields(strings.NewReplacer("HOST:PORT", "host:1", " URL", " file:///bucket").Replace(s.line))
	if len(words) == 0 || placeholder.MatchString(words[0]) || slices.Contains(words, "…") {
		return nil
	}
	root := newRootCommand()
	root.InitDefaultHelpCmd()
	cmd, rest, err := root.Find(words)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	if last := len(rest) - 1; !s.whole && last >= 0 && bareFlag.MatchString(rest[last]) {
		rest[last] += "=" + unknownWord // A sentence may name a flag without its value.
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Value = lenientValue{f.Value} })
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	args := cmd.Flags().Args()
	if cmd.Name() == "restore" && len(args) > 0 && args[0] == unknownWord { // The program fills in the user's bucket.
		args[0] = "file:///bucket"
	}
	switch {
	case cmd == root && s.mayBeProse:
		return nil
	case cmd.HasSubCommands() && len(args) > 0 && args[0] != unknownWord:
		return fmt.Errorf("%s has no command %q", cmd.CommandPath(), args[0])
	case cmd.HasSubCommands() || cmd.Flags().Changed("help") || !s.whole && len(args) == 0:
		return nil
	}
	if s.whole || cmd.Flags().NFlag() > 0 {
		if err := checkRequired(cmd); err != nil {
			return err
		}
	}
	return cmd.ValidateArgs(args)
}

// checkRequired returns an error if a flag is missing that the help marks as required.
func checkRequired(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if strings.Contains(f.Usage, "(required)") && !f.Changed {
			err = errors.Join(err, fmt.Errorf("--%s is required", f.Name))
		}
	})
	return err
}

// TestSuggestions_WorkAsPrinted checks every command line in the messages, the help, the status page, the alerts
// and the manual against the commands: their names, their flags and the number of their arguments.
func TestSuggestions_WorkAsPrinted(t *testing.T) {
	sample.Slow(t)
	t.Setenv("ONCELOG_SERVER", "localhost:9092") // The manual saves a profile, and then omits --server.
	var all []suggestion
	eachCommand(newRootCommand(), func(cmd *cobra.Command, _ []string) {
		place := "the help of " + cmd.CommandPath()
		all = append(all, findSuggestions(typed, place, cmd.Example)...)
		all = append(all, findSuggestions(mentioned, place, strings.Join(strings.Fields(cmd.Long), " "))...)
	})
	noError(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch name := filepath.Base(path); {
		case err != nil:
			return err
		case d.IsDir() && (name == "testdata" || name == "bin" || name == "test" || name != ".." && name[0] == '.'):
			return fs.SkipDir
		case !d.IsDir() && !strings.HasSuffix(name, "_test.go"):
			all = append(all, suggestionsIn(t, path)...)
		}
		return nil
	}))
	t.Chdir(t.TempDir())
	noError(t, os.Mkdir("data", 0o700)) // as in the tutorial
	checked := map[suggestion]bool{}
	for _, s := range all {
		if key := (suggestion{line: s.line, whole: s.whole}); !checked[key] {
			checked[key] = true
			if err := s.check(); err != nil {
				t.Errorf("%s: oncelog %s: %v", s.place, s.line, err)
			}
		}
	}
	if t.Logf("%d command lines", len(checked)); len(checked) < 300 {
		t.Error("too few command lines were found")
	}
}

func TestSuggestions_MistakesAreFound(t *testing.T) {
	for _, text := range []string{
		"see 'oncelog verify --server'", "see 'oncelog topic remove'", "see 'oncelog topik'", "run oncelog recover",
		"to abort it: oncelog txn abort a b --server VALUE", "run oncelog topic trim orders --server VALUE, and wait",
	} {
		found := slices.Concat(findSuggestions(mentioned, "", text), findSuggestions(advised, "", text))
		if len(found) != 1 || found[0].check() == nil {
			t.Errorf("%q passes as %+v", text, found)
		}
	}
}

func TestSuggestions_MistakesInPagesAreFound(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	for _, text := range []string{
		"Run `cluster state` first.",
		"```sh\nkubectl exec oncelog-0 -- /oncelog cluster status --gone\n```",
		"```sh\ndocker exec CONTAINER /oncelog debug bundel\n```",
		"```sh\ndocker run -v oncelog:/data oncelog --advertize localhost\n```",
		"```sh\ndocker run --rm -v oncelog:/data oncelog repair /data --aply\n```",
	} {
		noError(t, os.WriteFile(page, []byte(text), 0o600))
		found := suggestionsIn(t, page)
		if len(found) != 1 || found[0].check() == nil {
			t.Errorf("%q passes as %+v", text, found)
		}
	}
}
