package text

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestPlain(t *testing.T) {
	locked, full := errors.New("vfs: locked"), errors.New("log: no space")
	for want, err := range map[string]error{
		"locked":                            locked,
		"lock /data/.lock: locked by 7":     &fs.PathError{Op: "lock", Path: "/data/.lock", Err: fmt.Errorf("%w by 7", locked)},
		`group "log: a": no space`:          fmt.Errorf("group %q: %w", "log: a", full),
		"--log: no space: 3 bytes":          fmt.Errorf("--log: %w", fmt.Errorf("%w: 3 bytes", full)),
		"index: locked":                     fmt.Errorf("%s: %w", "index", locked),
		"open /var/log: denied":             errors.New("open /var/log: denied"),
		"close: no space\nand then: locked": errors.Join(fmt.Errorf("close: %w", full), fmt.Errorf("and then: %w", locked)),
	} {
		if got := Plain(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
