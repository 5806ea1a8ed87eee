package serveproc

import (
	"os/exec"
	"syscall"
)

// EndWithParent makes a command end when this process does, also after a panic or a timeout of the test.
// The kernel already kills it when the thread that has started it ends, and each process of Start ends some thread.
// So a command that runs beside those needs Start too.
func EndWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
