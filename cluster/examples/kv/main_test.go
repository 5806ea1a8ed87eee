package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

// TestRun_Restarts stops and restarts each node, one of which is the leader. The other nodes must keep
// every acknowledged value.
func TestRun_Restarts(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test needs a loopback address of its own, so that its ports are free")
	}
	pid, dir := os.Getpid(), t.TempDir()
	host := fmt.Sprintf("127.%d.%d.%d", 64+pid>>16, pid>>8&255, pid&255)
	address := func(base, node int) string { return fmt.Sprintf("%s:%d", host, base+node%3) }
	start := func(node int) (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			peers := []string{address(19190, node), address(19190, 0), address(19190, 1), address(19190, 2)}
			args := append([]string{fmt.Sprint(dir, "/", node), address(18080, node)}, peers...)
			if err := run(ctx, args); err != nil {
				t.Errorf("node %d: %v", node, err)
			}
		}()
		stop = func() { cancel(); <-ended }
		t.Cleanup(stop)
		return stop
	}
	stops := []func(){start(0), start(1), start(2)}
	want(t, "GET", address(18080, 0)+"/fruit", "", "404 404 page not found\n")
	for node, fruit := range []string{"apples", "pears", "plums"} {
		want(t, "PUT", address(18080, node)+"/fruit", fruit, "200 ")
		stops[node]()
		want(t, "GET", address(18080, node+1)+"/fruit", "", "200 "+fruit)
		start(node)
		want(t, "GET", address(18080, node)+"/fruit", "", "200 "+fruit)
	}
}

// want checks the status and body of a response. Like a real client, it repeats the request while the node
// does not listen, or reports that there was no response from a leader.
func want(t *testing.T, method, address, body, response string) {
	t.Helper()
	var got string
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+address, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			got = err.Error()
			continue
		}
		text, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil {
			t.Fatal(err)
		}
		got = fmt.Sprint(resp.StatusCode, " ", string(text))
		if resp.StatusCode < http.StatusInternalServerError {
			break
		}
	}
	if got != response {
		t.Fatalf("%s %s: got %q, want %q", method, address, got, response)
	}
}

// TestSource_Size checks the length that the documentation promises.
func TestSource_Size(t *testing.T) {
	source, err := os.ReadFile("main.go")
	if lines := bytes.Count(source, []byte("\n")); err != nil || lines >= 100 {
		t.Errorf("main.go has %d lines, want fewer than 100: %v", lines, err)
	}
}
