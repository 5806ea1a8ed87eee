package serveproc

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// The processes share a log, as those of a restarted broker do.
func TestProcess_ReportsHowItEnds(t *testing.T) {
	const serve = `echo "oncelog serves data on 127.0.0.1:9, ready in 1ms."; while :; do sleep 0.01; done`
	log := filepath.Join(t.TempDir(), "log")
	for _, c := range []struct {
		script       string
		signal       syscall.Signal
		ready, stops bool
	}{
		{serve, syscall.SIGKILL, true, true},
		{`trap "exit 0" TERM; ` + serve, syscall.SIGTERM, true, true},
		{`trap "exit 1" TERM; ` + serve, syscall.SIGTERM, true, false},
		{"exit 0", syscall.SIGTERM, false, false},
		{"exit 1", syscall.SIGKILL, false, false},
	} {
		p, err := Start(exec.Command("sh", "-c", c.script), log)
		if err != nil {
			t.Fatal(err)
		}
		if address, err := p.Ready(); (err == nil) != c.ready || c.ready && address != "127.0.0.1:9" {
			t.Errorf("%s: Ready returned %q, %v", c.script, address, err)
		}
		if err := p.Stop(c.signal); (err == nil) != c.stops {
			t.Errorf("%s: Stop returned %v", c.script, err)
		}
	}
}
