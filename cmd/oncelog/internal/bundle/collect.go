package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// part is a file of the archive, and the route of the admin address that serves it.
type part struct {
	file, route string
	timed       bool                // it records for --duration
	anyStatus   bool                // status 503 is a result, and not a failure
	filter      func([]byte) []byte // nil: none
}

// parts does not include the command line of the broker, because it is not redacted.
var parts = []part{
	{file: "version.txt", route: "/debug/version"},
	{file: "configuration.txt", route: "/debug/configuration"},
	{file: "topics.json", route: "/debug/topics"},
	{file: "cluster.json", route: "/debug/cluster"},
	{file: "health.txt", route: "/health", anyStatus: true},
	{file: "metrics.txt", route: "/metrics"},
	{file: "status.html", route: "/"},
	{file: "goroutines.txt", route: "/debug/pprof/goroutine?debug=2", filter: removeArguments},
	{file: "heap.pprof", route: "/debug/pprof/heap"},
	{file: "cpu.pprof", route: "/debug/pprof/profile", timed: true},
	{file: "block.pprof", route: "/debug/pprof/block", timed: true},
	{file: "mutex.pprof", route: "/debug/pprof/mutex", timed: true},
}

// arguments matches the arguments of a function in a stack trace.
var arguments = regexp.MustCompile(`(?m)\([^()\n]*0x[^()\n]*\)$`)

// removeArguments removes the words of memory that a stack trace shows, which may be bytes of a key
// or a record.
func removeArguments(stacks []byte) []byte { return arguments.ReplaceAll(stacks, []byte("(...)")) }

// result is the content of a part, or the reason why it is missing.
type result struct {
	path    string // in the archive
	content []byte
	err     error
}

func (r *result) problem() string {
	if r.err == nil {
		return ""
	}
	return ui.InertLine(r.err.Error())
}

func countMissing(results []result) (n int) {
	for _, r := range results {
		if r.err != nil {
			n++
		}
	}
	return n
}

// partBytesMax limits the memory that one response can take.
const partBytesMax = 128 << 20

// collector requests parts from admin addresses.
type collector struct{ duration, timeout time.Duration }

// collect requests all parts at once, so that a part that hangs does not delay the others.
func (c *collector) collect(ctx context.Context, addresses []string) []result {
	client := &http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	results := make([]result, len(addresses)*len(parts))
	var requests sync.WaitGroup
	for i := range results {
		address, p, r := addresses[i/len(parts)], &parts[i%len(parts)], &results[i]
		r.path = strings.ReplaceAll(address, ":", "_") + "/" + p.file // Windows allows no colon
		requests.Go(func() { r.content, r.err = c.fetch(ctx, client, address, p) })
	}
	requests.Wait()
	return results
}

func (c *collector) fetch(ctx context.Context, client *http.Client, address string, p *part) ([]byte, error) {
	target, limit := "http://"+address+p.route, c.timeout
	if p.timed {
		target, limit = fmt.Sprintf("%s?seconds=%d", target, c.duration/time.Second), limit+c.duration
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	status, content, err := get(ctx, client, target)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("no answer within %v (--timeout)", limit)
	case err != nil && ctx.Err() != nil:
		return nil, errors.New("the command was interrupted")
	case err != nil:
		return nil, err
	case status == http.StatusNotFound:
		return nil, fmt.Errorf("the broker does not serve %s; it may run an older release", p.route)
	case status != http.StatusOK && !(p.anyStatus && status == http.StatusServiceUnavailable):
		return nil, fmt.Errorf("status %d: %.200s", status, bytes.TrimSpace(content))
	case p.filter != nil:
		return p.filter(content), nil
	}
	return content, nil
}

func get(ctx context.Context, client *http.Client, target string) (status int, content []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return 0, nil, err
	}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // the path of the part replaces the URL
	}
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(io.LimitReader(response.Body, partBytesMax+1))
	if len(content) > partBytesMax {
		return 0, nil, fmt.Errorf("the response has more than %d MiB", partBytesMax>>20)
	}
	return response.StatusCode, content, err
}
