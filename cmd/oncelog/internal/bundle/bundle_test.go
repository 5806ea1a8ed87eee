package bundle

import (
	"archive/zip"
	"context"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// serve returns the address of a server with one handler.
func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func execute(args ...string) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	code = ui.Execute(NewCommand(), append([]string{"bundle"}, args...), &out, &errs)
	return code, out.String(), errs.String()
}

func TestBundle_NamesMissingParts(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/health":
			http.Error(w, "the disk is full", http.StatusServiceUnavailable)
		case "/metrics":
			w.Header().Set("Content-Length", "100")
			_, _ = io.WriteString(w, "cut short")
		case "/debug/pprof/heap":
			http.Error(w, "on this machine only", http.StatusForbidden)
		default:
			http.NotFound(w, r)
		}
	})
	code, stdout, stderr := execute("-", "--admin", "http://"+address+"/", "--admin", address)
	if code != exitIncomplete || !strings.Contains(stderr, "11 of 12 parts are missing") {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	archive, err := zip.NewReader(strings.NewReader(stdout), int64(len(stdout)))
	if err != nil || len(archive.File) != 2 {
		t.Fatalf("want an archive with the summary and health.txt: %v", err)
	}
	summary, err := fs.ReadFile(archive, summaryFile)
	for _, want := range []string{
		"health.txt: 17 bytes", "metrics.txt: missing: unexpected EOF",
		"heap.pprof: missing: status 403: on this machine only", "topics.json: missing: the broker does not serve",
	} {
		if !strings.Contains(string(summary), want) {
			t.Errorf("the summary lacks %q: %v\n%s", want, err, summary)
		}
	}
}

func TestBundle_BrokerHangs(t *testing.T) {
	address := serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	c := collector{duration: time.Millisecond, timeout: time.Millisecond}
	for _, r := range c.collect(t.Context(), []string{address}) {
		if !strings.Contains(r.problem(), "no answer within") {
			t.Errorf("%s: %v", r.path, r.err)
		}
	}
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	c.timeout = time.Hour
	for _, r := range c.collect(ctx, []string{address}) {
		if !strings.Contains(r.problem(), "interrupted") {
			t.Errorf("%s: %v", r.path, r.err)
		}
	}
}

func TestBundle_WritesNothingOnFailure(t *testing.T) {
	address, file := serve(t, http.NotFound), filepath.Join(t.TempDir(), "bundle.zip")
	code, _, stderr := execute(file, "--admin", address)
	if _, err := os.Stat(file); code != ui.ExitFailed || err == nil || !strings.Contains(stderr, "nothing could be") {
		t.Errorf("exit status %d, %v: %s", code, err, stderr)
	}
	if err := os.WriteFile(file, []byte("earlier"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, _, stderr = execute(file, "--admin", address)
	if content, err := os.ReadFile(file); code != ui.ExitFailed || string(content) != "earlier" {
		t.Errorf("exit status %d, the file has %q, %v: %s", code, content, err, stderr)
	}
}
