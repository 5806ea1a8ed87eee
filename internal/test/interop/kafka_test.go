//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/port"
)

// programLimit is the longest time that a Java program may take.
const programLimit = 3 * time.Minute

// Configurations of brokers. The cleaner runs only in the first one, so that the content
// of compacted topics can be compared afterwards.
var (
	eagerCleaner = []string{"log.cleaner.backoff.ms=200"}
	idleCleaner  = []string{"log.cleaner.backoff.ms=3600000"}
)

// broker is a running broker of Apache Kafka; dir/data is its log directory.
type broker struct {
	kafka *kafka
	dir   string
	port  int
}

// start starts a broker on a new folder or on that of a stopped broker. If it still runs
// at the end of the test, it is killed.
func (k *kafka) start(t *testing.T, dir string, config []string) *broker {
	t.Helper()
	ports := freePorts(t, 2)
	k.mu.Lock()
	k.brokers = append(k.brokers, dir)
	k.mu.Unlock()
	args := []string{"start", dir, strconv.Itoa(ports[0]), strconv.Itoa(ports[1])}
	k.script(t, "broker.sh", append(args, config...)...)
	return &broker{kafka: k, dir: dir, port: ports[0]}
}

func (b *broker) stop(t *testing.T) {
	t.Helper()
	b.kafka.script(t, "broker.sh", "stop", b.dir)
}

// run runs one of the programs in kafka/src against the broker, and returns its output.
func (b *broker) run(t *testing.T, class string, args ...string) []byte {
	t.Helper()
	return b.kafka.script(t, "kafka.sh", append([]string{class, strconv.Itoa(b.port)}, args...)...)
}

func (b *broker) data() string { return filepath.Join(b.dir, "data") }

// script runs a script and returns its standard output. An error fails the test with the
// whole output.
func (k *kafka) script(t *testing.T, name string, args ...string) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(k.scripts, name), args...)
	cmd.Env = append(os.Environ(), "CLASSES="+k.classes)
	cmd.WaitDelay = time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	begin := time.Now()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %v: %v\n%s%s", name, args, err, tail(stderr.Bytes()), tail(stdout.Bytes()))
	}
	t.Logf("%s %s: %.1f s", name, args[0], time.Since(begin).Seconds())
	return stdout.Bytes()
}

func tail(b []byte) []byte { return b[max(0, len(b)-4000):] }

// decode decodes one JSON object from the output of a program.
func decode[T any](t *testing.T, b []byte) T {
	t.Helper()
	var v T
	if err := json.Unmarshal(b, &v); err != nil {
		t.Fatalf("%v in %q", err, tail(b))
	}
	return v
}

// decodeLines decodes JSON with one object per line.
func decodeLines[T any](t *testing.T, b []byte) []T {
	t.Helper()
	var all []T
	for line := range bytes.Lines(b) {
		all = append(all, decode[T](t, line))
	}
	return all
}

// freePorts returns unused ports of 127.0.0.1.
func freePorts(t *testing.T, n int) []int {
	t.Helper()
	reserved, err := port.Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	var ports []int
	for _, address := range reserved {
		ports = append(ports, int(address.Port()))
	}
	return ports
}

// copyBroker copies the folder of a stopped broker, so that the original stays unchanged.
func copyBroker(t *testing.T, from, to string) {
	t.Helper()
	for _, part := range []string{"data", "meta"} {
		copyDir(t, filepath.Join(from, part), filepath.Join(to, part))
	}
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(fmt.Errorf("copy %s: %w", from, err))
	}
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func writeFile(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(name, b, 0o644); err != nil {
		t.Fatal(err)
	}
}
