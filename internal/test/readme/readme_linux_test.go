package readme

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/oncelog/oncelog/internal/test/tutorial"
)

const (
	readme          = "../../../README.md"
	libraryTutorial = "../../../docs/getting-started/library.md"
	// gitHost is the placeholder in the commands that depend on the library through a git URL.
	gitHost = "git.example.com"
)

var (
	server  = regexp.MustCompile(`^oncelog serve |/minibroker `)
	varying = regexp.MustCompile(`serves \S+ on \S+, ready in \S+ Acknowledged records survive (?:power loss|.* ends with the machine or container)\.`)
)

// TestReadme runs every command of the README.
func TestReadme(t *testing.T) {
	s := newShell(t)
	blocks, err := tutorial.Blocks(readme, "sh")
	s.must(err)
	var outputs []string
	for _, block := range blocks {
		if strings.HasPrefix(block, "go mod ") {
			s.depend(readme, block+"go run .")
			continue
		}
		for line := range strings.Lines(block) {
			outputs = append(outputs, s.run(line))
		}
	}
	if !strings.HasPrefix(blocks[0], "make run ") {
		t.Fatalf("the README begins with %q, want make run", blocks[0])
	}
	checkScreen(t, outputs[0])
	for _, want := range []string{"/internal/basics/wire", "flat%", "func (s *Store) Append("} { // of make test, pprof and go doc
		if !slices.ContainsFunc(outputs, func(out string) bool { return strings.Contains(out, want) }) {
			t.Errorf("no command prints %q", want)
		}
	}
	s.play(readme, 4)
	if *full {
		if changed := s.run("git status --porcelain"); changed != "" {
			t.Errorf("the commands leave changes in the clone:\n%s", changed)
		}
	}
}

// checkScreen checks the output of make run.
func checkScreen(t *testing.T, screen string) {
	t.Log("\n" + screen)
	lines := strings.Split(strings.TrimSuffix(screen, "\n"), "\n")
	if len(lines) > 24 || slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > 100 }) {
		t.Error("make run does not fit into 24 lines of 100 columns")
	}
	story := `(?s)(kill -9 after [1-9][^\n]* recovered .*){3}exactly one bill.* 0 lost, 0 duplicated.*( [\d,]+/s\n.*){3} [\d,]+ MB/s\n.*Try next:\n(.+)`
	found := regexp.MustCompile(story).FindStringSubmatch(screen)
	if found == nil {
		t.Fatalf("the output of make run does not match %s", story)
	}
	page, err := os.ReadFile(readme)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(found[3]) {
		command, _, _ := strings.Cut(line, "#")
		if command = strings.TrimPrefix(strings.TrimSpace(command), "go run ./cmd/"); !strings.Contains(string(page), command+"\n") {
			t.Errorf("make run suggests %q, which is not among the tested commands of the README", command)
		}
	}
}

// TestMake_ListsTargets checks what make prints without a target.
func TestMake_ListsTargets(t *testing.T) {
	list := newShell(t).run("make")
	if !strings.Contains(list, "  make run  ") || regexp.MustCompile(`.{101}`).MatchString(list) {
		t.Errorf("want the targets within 100 columns:\n%s", list)
	}
}

// TestReadme_GitURL gets the library and the command with the commands of the library tutorial. Git uses a local
// repository in place of the tutorial's host.
func TestReadme_GitURL(t *testing.T) {
	if !*full {
		t.Skip("it fills a module cache of its own; run make test-readme")
	}
	s := newShell(t)
	blocks, err := tutorial.Blocks(libraryTutorial, "sh")
	s.must(err)
	config := filepath.Join(t.TempDir(), "gitconfig")
	s.must(os.WriteFile(config, []byte("[protocol]\nallow = never\n[protocol \"file\"]\nallow = always\n[url \"file://"+s.dir+"\"]\n"+
		"insteadOf = https://"+gitHost+"/team/oncelog\ninsteadOf = https://"+gitHost+"/team/oncelog.git\n"), 0o644))
	env := strings.Split(s.run("go env GOMODCACHE GOPROXY GOFLAGS"), "\n")
	s.env = append(s.env, "GIT_CONFIG_GLOBAL="+config, "GOMODCACHE="+t.TempDir(), "GOPROXY=file://"+env[0]+"/cache/download,"+env[1], "GOFLAGS=-modcacherw "+env[2])
	blocks = slices.DeleteFunc(blocks, func(block string) bool { return !strings.Contains(block, gitHost) })
	if len(blocks) != 2 {
		t.Fatalf("the tutorial has %d blocks with %s, want one for the library and one for the command", len(blocks), gitHost)
	}
	s.depend(libraryTutorial, blocks[0]+"go build\n./billing apples")

	s.dir = t.TempDir()
	if got := s.run(blocks[1] + `"$GOBIN/oncelog" version`); !strings.HasPrefix(got, "oncelog v") {
		t.Errorf("the installed command prints %q", got)
	}
}

// depend creates a module next to the clone, with the first program of a page. The commands must make the
// module depend on the library, and then run the program.
func (s shell) depend(page, commands string) {
	s.dir = filepath.Join(filepath.Dir(s.dir), "billing")
	program, err := tutorial.Blocks(page, "go")
	s.must(err)
	s.must(os.Mkdir(s.dir, 0o755))
	s.must(os.WriteFile(filepath.Join(s.dir, "main.go"), []byte(program[0]), 0o644))
	if got := s.run("go mod init billing\n" + commands); got != "bill for apples\n" {
		s.Errorf("the program prints %q", got)
	}
}

func TestBuildABrokerGuide(t *testing.T) {
	newShell(t).play("../../../docs/how-to/build-a-broker.md", 3)
}

// play runs the commands that a page shows with their output, of which there must be at least so many.
func (s *shell) play(page string, commands int) {
	steps, err := tutorial.Steps(page)
	if err != nil || len(steps) < commands {
		s.Fatalf("%s has %d commands: %v", page, len(steps), err)
	}
	for _, step := range steps {
		run := s.run
		if server.MatchString(step.Command) {
			run = s.start
		}
		if got := run(step.Command); varying.ReplaceAllString(got, "") != s.ports.Replace(varying.ReplaceAllString(step.Output, "")) {
			s.Fatalf("%s prints\n%swant\n%s", step.Command, got, step.Output)
		}
	}
}

// TestManual_NeedsNothingPublished looks for steps that need the module, the repository or an image on a public server.
func TestManual_NeedsNothingPublished(t *testing.T) {
	published := regexp.MustCompile(`pkg\.go\.dev/github\.com/oncelog|go (get|install|run) github\.com/oncelog|https://github\.com/oncelog|docker pull|ghcr\.io`)
	root := os.DirFS("../../..")
	for _, top := range []string{"README.md", "CONTRIBUTING.md", "docs", "cmd/oncelog/deploy", "internal/test/README.md", "scripts/README.md"} {
		err := fs.WalkDir(root, top, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			text, err := fs.ReadFile(root, name)
			text, _, _ = bytes.Cut(text, []byte("\n## Publish a release\n")) // This last section is for the owner.
			if found := published.Find(text); found != nil {
				t.Errorf("%s has %q, but oncelog is not published", name, found)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
