package main

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// servedVariable makes the test binary serve the directory that it names.
const servedVariable = "ONCELOG_TEST_SERVE"

// TestServe_Child is no test: TestServe_Killed runs it as a process of its own.
func TestServe_Child(t *testing.T) {
	dir := os.Getenv(servedVariable)
	if dir == "" {
		t.Skip("it serves for TestServe_Killed")
	}
	os.Exit(run([]string{"serve", "--data", dir, "--listen", "127.0.0.1:0"}, os.Stdout, os.Stderr))
}

// serveProcess starts a process that serves a directory, and returns its address.
func serveProcess(t *testing.T, dir string) (*serveproc.Process, string) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestServe_Child$")
	cmd.Env = append(os.Environ(), servedVariable+"="+dir)
	p := serveproc.StartForTest(t, cmd)
	address, err := p.Ready()
	if err != nil {
		t.Fatal(err)
	}
	return p, address
}

// TestServe_Killed: after kill -9 everything acknowledged is there. A client whose first
// request after ApiVersions has no response sees a reset, and tries again: some take a plain end
// for a refusal.
func TestServe_Killed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	process, address := serveProcess(t, dir)
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	const n = 100
	for range n {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("apples")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	waiting, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 11, 60_000, 1, 1<<20
	topic, partition := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset, partition.PartitionMaxBytes = n, 1<<20
	topic.Topic, topic.Partitions = "orders", append(topic.Partitions, partition)
	fetch.Topics = append(fetch.Topics, topic)
	formatter := new(kmsg.RequestFormatter)
	if _, err := waiting.Write(formatter.AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)); err != nil {
		t.Fatal(err)
	}
	if n, err := waiting.Read(make([]byte, 64<<10)); err != nil || n < 100 {
		t.Fatalf("the response to ApiVersions has %d bytes, %v", n, err)
	}
	if _, err := waiting.Write(formatter.AppendRequest(nil, fetch, 2)); err != nil {
		t.Fatal(err)
	}
	time.Sleep(200 * time.Millisecond) // the broker reads the request
	if err := process.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if _, err := waiting.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the waiting client got %v, want a reset", err)
	}

	_, address = serveProcess(t, dir)
	client, err = kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(t.Context(), "orders")
	if err != nil || ends["orders"][0].Offset != n {
		t.Errorf("after the kill the partition ends at %+v, %v, want %d", ends, err, n)
	}
}

// TestServe_PropertiesHaveUnits: as a number of nanoseconds, 432 ms would be five days without their unit.
func TestServe_PropertiesHaveUnits(t *testing.T) {
	for _, name := range []string{"LOG_RETENTION_MS", "CONNECTIONS_MAX_IDLE_MS", "PRODUCER_ID_EXPIRATION_MS", "TRANSACTIONAL_ID_EXPIRATION_MS"} {
		t.Setenv("KAFKA_"+name, "432")
	}
	serveProcess(t, t.TempDir())
}

// TestServe_WrongUsage: the errors say what to do.
func TestServe_WrongUsage(t *testing.T) {
	for _, args := range [][]string{{"serve"}, {"serve", "--data", "x", "--durability", "none"}, {"serve", "--data", t.TempDir(), "--listen", "nowhere"}} {
		var stdout, stderr bytes.Buffer
		if code := run(args, &stdout, &stderr); code != ui.ExitFailed || stderr.Len() == 0 {
			t.Errorf("%v: exit %d, %q", args, code, stderr.String())
		}
	}
}
