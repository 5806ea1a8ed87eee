package readme

import (
	"bufio"
	"context"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/port"
)

var full = flag.Bool("readme.full", false, "run the unshortened commands in a fresh clone")

// inCheckout makes the commands that need a clone use the checkout, while their programs run in the
// current directory. The go command would compile everything again in a copy.
const inCheckout = `
go() {
	case $1 in
	run) [[ $2 == . ]] && { command go "$@"; return; } # The reader's own module needs no clone.
		command go run -C "$CHECKOUT" -exec "env -C '$PWD'" "${@:2}" ;;
	install | doc) command go "$1" -C "$CHECKOUT" "${@:2}" ;;
	*) command go "$@" ;;
	esac
}
make() { command make --no-print-directory -C "$CHECKOUT" "$@"; }
`

// shell runs the commands of a page.
type shell struct {
	*testing.T
	ctx      context.Context
	checkout string
	dir      string // the working directory, at first the clone or an empty directory in its place
	env      []string
	prelude  string
	ports    *strings.Replacer // also applies to the expected output
	shorten  *strings.Replacer
}

func newShell(t *testing.T) *shell {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	t.Cleanup(cancel)
	root := t.TempDir()
	s := &shell{T: t, ctx: ctx, dir: root, shorten: strings.NewReplacer()}
	checkout, err := filepath.Abs("../../..")
	s.must(err)
	ports, err := port.Reserve(2)
	s.must(err)
	broker, example := ports[0].String(), ports[1].String()
	s.ports = strings.NewReplacer("oncelog serve --", "oncelog serve --default-listen "+broker+" --",
		"localhost:9092", broker, "localhost:19092", example, "127.0.0.1:19092", example,
		"pprof -http localhost:8080", "pprof -top") // The web interface would open a browser, and never end.
	bin := filepath.Join(root, "bin")
	s.checkout, s.env = checkout, append(os.Environ(), "CHECKOUT="+checkout, "GOBIN="+bin, "PATH="+bin+":"+os.Getenv("PATH"),
		"ONCELOG_PROFILE_DIR="+root, "MAKEFLAGS=", "MAKELEVEL=0", "PKG=./internal/basics/wire")
	clone := filepath.Join(root, "oncelog")
	if *full {
		s.run(`git clone --quiet "$CHECKOUT" oncelog && git -C oncelog checkout --quiet -B main`)
		s.env = append(s.env, "DIR=.")
	} else {
		s.must(os.Mkdir(clone, 0o755))
		// Without a proxy, tidy may lack the dependencies of other modules' tests. The program is built afterwards.
		s.prelude, s.env = inCheckout, append(s.env, "DIR="+clone, "RUNFLAGS=-short", "GOPROXY=off", "GOSUMDB=off")
		s.shorten = strings.NewReplacer("bench suite", "bench suite quick --only flush --rounds 1 --length 5ms",
			"bench append", "bench append --rounds 1 --length 100ms --bytes 16MiB", "=../oncelog", `="$CHECKOUT"`, "go mod tidy", "go mod tidy -e")
	}
	s.dir = clone
	return s
}

func (s *shell) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// command returns a command whose whole process group is killed when the test ends.
func (s *shell) command(text string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, "bash", "-eo", "pipefail", "-c", s.prelude+s.shorten.Replace(s.ports.Replace(text)))
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, s.env, s.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// run returns the standard output of a command, which must succeed.
func (s *shell) run(text string) string {
	s.Helper()
	s.Log("$", text)
	out, err := s.command(text).Output()
	if err != nil {
		s.Fatalf("%s: %v\n%s", text, err, out)
	}
	return string(out)
}

// start starts a server that runs until the test ends, and returns its first line.
func (s *shell) start(text string) string {
	s.Helper()
	s.Log("$", text)
	cmd := s.command(text)
	out, err := cmd.StdoutPipe()
	s.must(err)
	s.must(cmd.Start())
	s.Cleanup(func() { // The test's context has ended, which kills the processes.
		_, _ = io.Copy(io.Discard, out)
		_ = cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		s.Fatalf("%s prints %q: %v", text, line, err)
	}
	return line
}
