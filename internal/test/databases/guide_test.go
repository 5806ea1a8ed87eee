package databases

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/test/databases/postgres"
	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

const guide = "../../../docs/how-to/database.md"

func blockOfGuide(t *testing.T, language string, index int) string {
	blocks, err := tutorial.Blocks(guide, language)
	if err != nil || len(blocks) <= index {
		t.Fatalf("the guide has too little %s code: %v", language, err)
	}
	return blocks[index]
}

// tableOfGuide returns the statement with which the guide creates the state table.
func tableOfGuide(t *testing.T) string { return blockOfGuide(t, "sql", 0) }

// TestGuide builds the order service of the guide, runs the commands of that page and compares their output.
func TestGuide(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	service, err := os.ReadFile("orders/main.go")
	check(t, err)
	if !strings.Contains(string(service), blockOfGuide(t, "go", 0)) {
		t.Fatal("the function placeOrder differs from that of the guide")
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "orders"), "./orders")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	_, err = connect(t, "postgres", postgres.DataSource(shared.Sockets)).ExecContext(t.Context(), "DROP TABLE IF EXISTS orders, oncelog_transactions")
	check(t, err)
	ports, err := port.Reserve(1)
	check(t, err)
	steps, err := tutorial.Steps(guide)
	if err != nil || len(steps) < 5 {
		t.Fatalf("the guide has %d commands: %v", len(steps), err)
	}
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", strings.ReplaceAll(step.Command, "localhost:8080", ports[0].String()))
		cmd.Dir = dir
		cmd.Env = []string{"HOME=" + dir, "PATH=" + shared.Programs + ":" + os.Getenv("PATH"), "DATABASE=" + postgres.DataSource(shared.Sockets)}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		got, err := cmd.CombinedOutput()
		if err == nil && strings.HasSuffix(step.Command, "&") {
			t.Cleanup(func() {
				if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
					check(t, err)
				}
			})
		}
		if err == nil && strings.HasPrefix(step.Command, "kill") {
			eventually(t, "the service has ended", func() bool {
				conn, err := net.Dial("tcp", ports[0].String())
				return err != nil || conn.Close() != nil
			})
		}
		if err != nil || string(got) != step.Output {
			log, _ := os.ReadFile(filepath.Join(dir, "log")) // It may not exist yet.
			t.Fatalf("%s prints\n%s(%v), want\n%s\nThe service has logged:\n%s", step.Command, got, err, step.Output, log)
		}
	}
}
