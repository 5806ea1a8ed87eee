//go:build !linux

package serveproc

import "os/exec"

// EndWithParent does nothing, because only Linux can end a process with its parent.
func EndWithParent(*exec.Cmd) {}
