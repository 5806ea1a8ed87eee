package serve

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestServe_StopsCleanly: the command says where it listens, serves, and leaves a directory
// that needs no recovery.
func TestServe_StopsCleanly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := &serving{dir: dir, options: broker.Options{Listen: "127.0.0.1:0", AutoCreateTopics: true}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	lines, stdout := io.Pipe()
	var stderr bytes.Buffer
	ended := make(chan error, 1)
	go func() { ended <- s.run(ctx, stdout, &stderr) }()
	line, err := bufio.NewReader(lines).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`^oncelog serves (\S+) on (127\.0\.0\.1:\d+), ready in .*survive (?:power loss|.* ends with the machine or container)\.\n$`).FindStringSubmatch(line)
	if found == nil || found[1] != dir {
		t.Fatalf("the first line is %q", line)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(found[2]), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("apples")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	stop()
	select {
	case err := <-ended:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the command does not end")
	}

	var events []oncelog.Event
	store, err := oncelog.Open(dir, oncelog.Options{Events: func(e oncelog.Event) { events = append(events, e) }})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close(t.Context())
	for _, e := range events {
		if e.Kind == oncelog.EventRecovered {
			t.Errorf("the next opening recovers: %v", e)
		}
	}
	partition, err := store.Find(oncelog.TopicPartition{Topic: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	if f, err := partition.Offsets(); err != nil || f.LogEnd != 1 {
		t.Errorf("the partition ends at %d, %v, want 1", f.LogEnd, err)
	}
}

// cancelingWriter ends a context when it gets a line.
type cancelingWriter struct {
	bytes.Buffer
	cancel context.CancelFunc
}

func (w *cancelingWriter) Write(b []byte) (int, error) {
	w.cancel()
	return w.Buffer.Write(b)
}

func TestServe_PromisesOnlyWhatHolds(t *testing.T) {
	tmpfs := vfs.Place{Kind: vfs.PlaceVolatile, Name: "tmpfs"}
	const lost = "kill -9, but the data on tmpfs ends with the machine or container"
	for _, c := range []struct {
		place      vfs.Place
		durability oncelog.Durability
		want       string
		warnings   int
	}{
		{vfs.Place{Name: "ext4"}, oncelog.DurabilityFsync, "power loss", 0},
		{tmpfs, oncelog.DurabilityFsync, lost, 1},
		{tmpfs, oncelog.DurabilityOS, lost, 1},
	} {
		fsys := oncelog.NewMemFS()
		fsys.SetPlace(c.place)
		store := oncelog.Options{FS: fsys, Durability: c.durability}
		s := &serving{dir: "/data", options: broker.Options{Listen: "127.0.0.1:0", Store: store}}
		ctx, cancel := context.WithCancel(t.Context())
		stdout, stderr := &cancelingWriter{cancel: cancel}, &bytes.Buffer{}
		mustSucceed(t, s.run(ctx, stdout, stderr))
		warnings := strings.Count(stderr.String(), "lost with the machine or container")
		if !strings.HasSuffix(stdout.String(), " survive "+c.want+".\n") || warnings != c.warnings {
			t.Errorf("%s with %v durability:\n%s%s", c.place.Name, c.durability, stdout, stderr)
		}
	}
}
