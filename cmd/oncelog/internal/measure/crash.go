package measure

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

// benchFilled is the line that the child process prints when it has appended everything.
const benchFilled = "filled"

// newBenchCrashCommand returns the command that crashChild runs in another process.
func newBenchCrashCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "crash DIR CONFIG",
		Short:  "Fill a store and wait to be killed",
		Hidden: true,
		Args:   ui.Usage(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error {
			var c bench.Config
			if err := json.Unmarshal([]byte(args[1]), &c); err != nil {
				return ui.UsageError(cmd, err)
			}
			if _, err := bench.Fill(cmd.Context(), args[0], c); err != nil {
				return err
			}
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), benchFilled); err != nil {
				return err
			}
			// Wait until the process is killed, or its parent has ended.
			_, err := io.Copy(io.Discard, cmd.InOrStdin())
			return err
		},
	}
}

// crashChild fills a store in another process, and ends that with kill -9.
func crashChild(ctx context.Context, dir string, c bench.Config) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	config, err := json.Marshal(c)
	if err != nil {
		return err
	}
	child := exec.CommandContext(ctx, program, "bench", "crash", dir, string(config))
	var stderr strings.Builder
	child.Stderr = &stderr
	stdin, err := child.StdinPipe()
	if err != nil {
		return err
	}
	defer stdin.Close()
	stdout, err := child.StdoutPipe()
	if err != nil {
		return err
	}
	if err := child.Start(); err != nil {
		return err
	}
	line, readErr := bufio.NewReader(stdout).ReadString('\n')
	killErr := child.Process.Kill()
	_ = child.Wait() // the error is that it was killed
	if strings.TrimSpace(line) != benchFilled {
		return errors.Join(fmt.Errorf("fill a store to be killed: %s", strings.TrimSpace(stderr.String())), readErr, ctx.Err())
	}
	return killErr
}

// anotherBoot is the machine's file system with another boot id, as after a reboot.
type anotherBoot struct{ vfs.Wrapper }

func (anotherBoot) Place(dir string) (vfs.Place, error) {
	p, err := vfs.Machine().Place(dir)
	for i := range p.Boot {
		p.Boot[i] ^= 0xff
	}
	return p, err
}
