package serveproc

import (
	"os/exec"
	"syscall"
)

// EndWithParent makes a command end when this process does, also after a panic or a timeout of the test.
func EndWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
