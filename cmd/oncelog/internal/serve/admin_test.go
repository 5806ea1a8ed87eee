package serve

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/port"
)

// get returns the status and the text of a page.
func get(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// TestServe_Admin: the admin address has the state of the broker and its metrics.
func TestServe_Admin(t *testing.T) {
	ports, err := port.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	address := ports[0].String()
	s := &serving{dir: filepath.Join(t.TempDir(), "data"), admin: address, options: broker.Options{AutoCreateTopics: true}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	out, stdout := io.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- s.run(ctx, stdout, new(bytes.Buffer)) }()
	line := make([]byte, 1<<10)
	n, err := out.Read(line)
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(` on (\S+), ready`).FindSubmatch(line[:n])
	if found == nil {
		t.Fatalf("%q", line[:n])
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(string(found[1])), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for range 3 {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("apples")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	committed := kadm.Offsets{}
	committed.AddOffset("orders", 0, 1, -1)
	if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), "billing", committed); err != nil {
		t.Fatal(err)
	}

	if status, text := get(t, "http://"+address+"/health"); status != http.StatusOK || text != "ok\n" {
		t.Errorf("health: %d %q", status, text)
	}
	status, text := get(t, "http://"+address+"/metrics")
	for _, want := range []string{`oncelog_group_lag_offsets{group="billing",topic="orders"} 2`, `oncelog_request_duration_seconds_count{api="Produce"} 3`, "oncelog_connections ", "go_goroutines "} {
		if !strings.Contains(text, "\n"+want) {
			t.Errorf("metrics, status %d, lack %s:\n%s", status, want, text)
		}
	}
	if status, _ := get(t, "http://"+address+"/debug/pprof/heap?debug=1"); status != http.StatusOK {
		t.Errorf("profile: %d", status)
	}
	stop()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("the command does not end")
	}
}
