package ui

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// WithAccessAdvice adds advice to the error of a file that the process may not use. A container and a service of
// systemd run as a user that the operator has not chosen, and cannot see.
func WithAccessAdvice(err error) error {
	isService := os.Getenv("STATE_DIRECTORY") != "" // systemd sets it for the supplied unit.
	advice := accessAdvice(err, isService, os.Geteuid(), os.Getegid())
	if advice == "" || strings.Contains(err.Error(), advice) {
		return err
	}
	return fmt.Errorf("%w\n%s", err, advice)
}

func accessAdvice(err error, isService bool, user, group int) string {
	_, ofFile := errors.AsType[*fs.PathError](err)
	isDenied := errors.Is(err, fs.ErrPermission)
	switch {
	case !ofFile:
		return ""
	case isService && (isDenied || errors.Is(err, syscall.EROFS)):
		return "The service runs in a sandbox. See docs/how-to/deploy.md#give-the-service-a-disk-or-a-file"
	case isDenied && user > 0: // Root needs no chown, and Windows has no such ids.
		return fmt.Sprintf("This process runs as user %d. In a container, it gets a mounted directory or file "+
			"with 'chown -R %[1]d:%d PATH' on the host", user, group)
	}
	return ""
}
