package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

// clone is a git repository with the project's makefiles and the scripts under test.
type clone struct {
	*testing.T
	dir string
}

// newClone returns a clone with these lines as its list of suites.
func newClone(t *testing.T, suites ...string) *clone {
	c := &clone{T: t, dir: t.TempDir()}
	for _, name := range []string{".gitignore", ".ci/run", "Makefile", "scripts/suites.mk", "scripts/bench.mk", "scripts/release-check.sh"} {
		c.write(name, source(t, name))
	}
	c.write("scripts/release-suites.txt", "# A comment.\n\n"+strings.Join(suites, "\n"))
	c.want(0, "mkdir bin && git init -q && git config user.name test && git config user.email test@example.com && git add . && git commit -qm first")
	return c
}

// source returns the content of a file of the project.
func source(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, name))
	must(t, err)
	return string(content)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *clone) write(name, content string) {
	name = filepath.Join(c.dir, name)
	must(c.T, os.MkdirAll(filepath.Dir(name), 0o755))
	must(c.T, os.WriteFile(name, []byte(content), 0o755))
}

// command returns a shell command that finds the programs in the clone's bin first.
func (c *clone) command(text string) *exec.Cmd {
	cmd := exec.CommandContext(c.Context(), "bash", "-c", text)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + c.dir + "/bin:" + os.Getenv("PATH"), "GO=true", "GIT_CONFIG_NOSYSTEM=1"}
	return cmd
}

// want runs a command, checks its exit status and lines of its output, and returns the output.
func (c *clone) want(status int, text string, lines ...string) string {
	c.Helper()
	cmd := c.command(text)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status {
		c.Fatalf("%s: %v, want status %d\n%s", text, err, status, out)
	}
	c.wantLines(string(out), lines...)
	return strings.TrimSpace(string(out))
}

// wantLines requires a line for each pattern, in which a space matches any number of spaces.
func (c *clone) wantLines(out string, patterns ...string) {
	c.Helper()
	for _, pattern := range patterns {
		line := regexp.MustCompile("^" + strings.ReplaceAll(pattern, " ", " +") + "$")
		if !slices.ContainsFunc(strings.Split(out, "\n"), line.MatchString) {
			c.Errorf("no line matches %q:\n%s", pattern, out)
		}
	}
}

func (c *clone) head() string { return c.want(0, "git rev-parse HEAD")[:8] }
