package ui

import (
	"io/fs"
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestAccessAdvice_ByUserAndCause(t *testing.T) {
	ofFile := func(cause error) error { return &fs.PathError{Op: "open", Path: "/data/.lock", Err: cause} }
	for name, c := range map[string]struct {
		err       error
		isService bool
		user      int
		want      string
	}{
		"container":         {ofFile(syscall.EACCES), false, 65532, "'chown -R 65532:100 PATH'"},
		"unreadable":        {Unreadable("/data", ofFile(syscall.EACCES)), false, 65532, "user 65532"},
		"service":           {ofFile(syscall.EACCES), true, 61234, "sandbox"},
		"read-only service": {ofFile(syscall.EROFS), true, 61234, "sandbox"},
		"read-only volume":  {ofFile(syscall.EROFS), false, 65532, ""},
		"root":              {ofFile(syscall.EACCES), false, 0, ""},
		"missing file":      {ofFile(syscall.ENOENT), false, 65532, ""},
		"privileged port":   {&net.OpError{Op: "listen", Err: syscall.EACCES}, false, 65532, ""},
	} {
		got := accessAdvice(c.err, c.isService, c.user, 100)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWithAccessAdvice_AddsItOnce(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", "/var/lib/oncelog")
	err := WithAccessAdvice(WithAccessAdvice(&fs.PathError{Op: "open", Path: "key", Err: syscall.EACCES}))
	if strings.Count(err.Error(), "sandbox") != 1 {
		t.Errorf("got %v", err)
	}
}
