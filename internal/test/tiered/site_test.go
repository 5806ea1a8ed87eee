package tiered

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/s3test"
	"github.com/oncelog/oncelog/internal/test/serveproc"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/bucket/s3bucket"
)

var (
	program = flag.String("tiered.oncelog", "", "the command to test; empty: skip all tests")
	kills   = flag.Int("tiered.kills", 10, "how often each test of kills kills a broker")
	keepDir = flag.String("tiered.dir", os.TempDir(), "where the directories and logs of failed tests stay")
)

// server is shared by all tests, each of which has a prefix of its own.
var (
	server   *s3test.Seaweed
	prefixes atomic.Int64
)

func TestMain(m *testing.M) {
	s3test.Isolate()
	if flag.Parse(); *program == "" {
		return
	}
	if err := runWithServer(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runWithServer(m *testing.M) (err error) {
	dir, err := os.MkdirTemp(*keepDir, "seaweedfs.")
	if err != nil {
		return err
	}
	if server, err = s3test.StartSeaweed(dir); err != nil {
		return err
	}
	if err = server.CreateBucket(s3test.Bucket); err == nil && m.Run() != 0 {
		err = fmt.Errorf("the bucket and the log of SeaweedFS are in %s", dir)
	}
	if err = errors.Join(err, server.Close()); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

const (
	latency = 30 * time.Millisecond
	waitMax = 3 * time.Minute
)

// site is a single broker or a cluster, with its own proxy.
type site struct {
	*testing.T
	dir, url   string
	proxy      *s3test.Proxy
	properties []string
	nodes      []*node
}

type node struct {
	id                  int
	data                string
	client, admin, peer string // addresses
	process             *serveproc.Process
	paused              bool
}

// newSite returns a site whose brokers do not run yet. The properties override those that all sites have.
func newSite(t *testing.T, nodes int, properties ...string) *site {
	s := &site{T: t, url: fmt.Sprintf("s3://%s/site%d", s3test.Bucket, prefixes.Add(1))}
	s.properties = append([]string{"remote.log.manager.task.interval.ms=200", "oncelog.tier.checkpoint.interval.ms=500",
		"log.retention.check.interval.ms=200", "oncelog.tier.cache.bytes=8388608", "group.initial.rebalance.delay.ms=0"}, properties...)
	addresses, err := s3test.FreeAddresses(3 * nodes)
	s.must(err)
	s.dir, err = os.MkdirTemp(*keepDir, strings.ReplaceAll(t.Name(), "/", ".")+".")
	s.must(err)
	s.proxy, err = s3test.StartProxy(server.Endpoint)
	s.must(err)
	s.proxy.SetLatency(latency)
	for i := range nodes {
		s.nodes = append(s.nodes, &node{id: i + 1, data: filepath.Join(s.dir, fmt.Sprint("node", i+1)),
			client: addresses[3*i], admin: addresses[3*i+1], peer: addresses[3*i+2]})
	}
	t.Cleanup(func() {
		s.kill(s.nodes...)
		if s.must(s.proxy.Close()); t.Failed() {
			t.Log("the directories and logs are in", s.dir)
		} else {
			s.must(os.RemoveAll(s.dir))
		}
	})
	return s
}

// forSizes runs a test with a single broker and with three nodes.
func forSizes(t *testing.T, test func(*site)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) { test(newSite(t, nodes)) })
	}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// until waits for check to return nil.
func (s *site) until(what string, check func() error) {
	s.Helper()
	for deadline := time.Now().Add(waitMax); ; time.Sleep(100 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// serveArgs returns the command line of a node.
func (s *site) serveArgs(n *node) []string {
	config := filepath.Join(s.dir, "server.properties")
	s.must(os.WriteFile(config, []byte(strings.Join(s.properties, "\n")), 0o600))
	args := []string{"serve", "--config", config, "--data", n.data, "--listen", n.client, "--admin", n.admin,
		"--tier", s.url, "--tier-endpoint", s.proxy.Endpoint}
	if len(s.nodes) > 1 {
		args = append(args, "--node", fmt.Sprint(n.id))
		for _, other := range s.nodes {
			args = append(args, "--cluster", fmt.Sprintf("%d=%s", other.id, other.peer))
		}
	}
	return args
}

// start starts nodes, and waits until they serve.
func (s *site) start(nodes ...*node) {
	s.Helper()
	for _, n := range nodes {
		p, err := serveproc.Start(exec.Command(*program, s.serveArgs(n)...), n.data+".log")
		s.must(err)
		n.process = p
	}
	for _, n := range nodes {
		s.until(fmt.Sprintf("node %d serves", n.id), func() error {
			_, err := n.get("/ready")
			return err
		})
	}
}

// kill kills those of the nodes that run. A node that has ended by itself fails the test.
func (s *site) kill(nodes ...*node) {
	for _, n := range nodes {
		if n.process == nil {
			continue
		}
		if err := n.process.Stop(syscall.SIGKILL); err != nil {
			s.Errorf("node %d has ended by itself: %v", n.id, err)
		}
		n.process = nil
	}
}

// setPaused stops or continues the process of a node.
func (s *site) setPaused(n *node, paused bool) {
	signal := map[bool]string{true: "STOP", false: "CONT"}[paused]
	s.must(exec.Command("sh", "-c", fmt.Sprintf("kill -%s %d", signal, n.process.Cmd.Process.Pid)).Run())
	n.paused = paused
}

// wipe kills nodes, and deletes their disks.
func (s *site) wipe(nodes ...*node) {
	s.kill(nodes...)
	for _, n := range nodes {
		s.must(os.RemoveAll(n.data))
	}
}

// run runs the command with more variables, and returns its output and its exit status.
func (s *site) run(variables []string, args ...string) (string, int) {
	ctx, cancel := context.WithTimeout(s.Context(), waitMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, *program, args...)
	cmd.Env = append(os.Environ(), variables...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		s.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// runOnBucket runs a command that uses the bucket, and checks its exit status.
func (s *site) runOnBucket(status int, args ...string) {
	s.Helper()
	out, got := s.run(nil, append(args, "--tier-endpoint", s.proxy.Endpoint)...)
	if got != status {
		s.Fatalf("%q has the exit status %d, want %d:\n%s", args, got, status, out)
	}
}

func (n *node) get(path string) (string, error) {
	response, err := (&http.Client{Timeout: 30 * time.Second}).Get("http://" + n.admin + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

func (n *node) metric(name string) (float64, error) {
	page, err := n.get("/metrics")
	_, rest, found := strings.Cut(page, "\n"+name+" ")
	if !found {
		return 0, fmt.Errorf("there is no %s (%v)", name, err)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseFloat(value, 64)
}

// awaitMetric waits until a metric of the leader satisfies a condition.
func (s *site) awaitMetric(name string, ok func(float64) bool) {
	s.Helper()
	s.until(name+" is as expected", func() error {
		value, err := s.leader().metric(name)
		if err == nil && !ok(value) {
			err = fmt.Errorf("it is %v", value)
		}
		return err
	})
}

func isZero(v float64) bool     { return v == 0 }
func isPositive(v float64) bool { return v > 0 }

func (s *site) leader() (leader *node) {
	s.Helper()
	s.until("there is a leader", func() error {
		for _, leader = range s.nodes {
			if len(s.nodes) == 1 {
				return nil
			}
			if leader.paused {
				continue
			}
			if leads, err := leader.metric("oncelog_cluster_leads"); err == nil && leads == 1 {
				return nil
			}
		}
		return errors.New("no node leads")
	})
	return leader
}

// awaitRestorePoint waits for a restore point that has all that the store has now.
func (s *site) awaitRestorePoint() {
	s.Helper()
	began := time.Now()
	s.until("a restore point has all changes", func() error {
		waited := time.Since(began).Seconds()
		lag, err := s.leader().metric("oncelog_tier_restore_point_lag_seconds")
		if err == nil && lag >= waited {
			err = fmt.Errorf("it is %v s behind", lag)
		}
		return err
	})
}

// failSometimes makes one request in n fail in a way that a repetition overcomes.
func (s *site) failSometimes(n int) {
	faults := []s3test.Fault{s3test.InternalError, s3test.SlowDown, s3test.CutBody, s3test.LoseResponse}
	s.proxy.SetFaults(func(*http.Request) s3test.Fault {
		if rand.IntN(n) > 0 {
			return s3test.None
		}
		return faults[rand.IntN(len(faults))]
	})
}

// segmentObjects returns the number of the objects of segments in the bucket.
func (s *site) segmentObjects() (n int) {
	b, err := s3bucket.Open(s.Context(), s.url, s3bucket.Options{Endpoint: server.Endpoint})
	s.must(err)
	s.must(bucket.Walk(s.Context(), b, "", func(o bucket.Object) error {
		if strings.Contains(o.Name, "/segments/") {
			n++
		}
		return nil
	}))
	return n
}
