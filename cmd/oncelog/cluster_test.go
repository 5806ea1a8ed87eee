package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// site is a directory with the nodes of a cluster, which are processes. It has a loopback address of
// its own, so that its ports are free.
type site struct {
	*testing.T
	dir, host string
	running   map[int]*exec.Cmd
}

func newSite(t *testing.T) *site {
	pid := os.Getpid()
	s := &site{t, t.TempDir(), fmt.Sprintf("127.%d.%d.%d", 64+pid>>16, pid>>8&255, pid&255), map[int]*exec.Cmd{}}
	t.Cleanup(func() {
		for node := range s.running {
			s.stop(node, syscall.SIGKILL)
		}
	})
	return s
}

// expand replaces DIR and HOST in a command line.
func (s *site) expand(line string) []string {
	return strings.Fields(strings.NewReplacer("DIR", s.dir, "HOST", s.host).Replace(line))
}

// want runs a command, and checks its exit status and output.
func (s *site) want(status int, pattern, line string) string {
	s.Helper()
	var out bytes.Buffer
	if got := run(s.expand(line), &out, &out); got != status || !regexp.MustCompile(pattern).Match(out.Bytes()) {
		s.Fatalf("oncelog %s: exit status %d, want %d and %q:\n%s", line, got, status, pattern, &out)
	}
	return out.String()
}

// wantPrivate checks that only its owner can open a directory.
func wantPrivate(t *testing.T, dir string) {
	t.Helper()
	info, err := os.Stat(dir)
	noError(t, err)
	if mode := info.Mode().Perm(); mode != 0o700 {
		t.Errorf("%s has the mode %v", dir, mode)
	}
}

const threeNodes = " --cluster 1=HOST:19191,2=HOST:19192,3=HOST:19193"

func (s *site) serve(node int, more string) {
	cmd := exec.Command("oncelog", s.expand(fmt.Sprintf("serve --data DIR/n%d --listen HOST:1909%[1]d --admin HOST:1964%[1]d --node %[1]d", node)+more)...)
	cmd.Stderr = s.Output()
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.running[node] = cmd
	s.page(node, "metrics", "oncelog_connections ")
}

// stop sends a signal, and returns the exit status.
func (s *site) stop(node int, signal syscall.Signal) int {
	cmd := s.running[node]
	delete(s.running, node)
	_ = cmd.Process.Signal(signal) // it may have ended
	_ = cmd.Wait()                 // the status is returned
	return cmd.ProcessState.ExitCode()
}

// page waits until the status and text of a page of the admin address match.
func (s *site) page(node int, name, pattern string) {
	s.Helper()
	client, text := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}, ""
	for end := time.Now().Add(time.Minute); !regexp.MustCompile(pattern).MatchString(text); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("/%s of node %d lacks %q: %s", name, node, pattern, text)
		}
		if resp, err := client.Get(fmt.Sprintf("http://%s:1964%d/%s", s.host, node, name)); err == nil {
			body, _ := io.ReadAll(resp.Body) // a part does not match
			text = fmt.Sprint(resp.StatusCode, " ", string(body), resp.Body.Close())
		}
	}
}

func (s *site) write(name, text string) {
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

func (s *site) produce(node int, value string) {
	s.Helper()
	cmd := exec.Command("oncelog", s.expand(fmt.Sprintf("produce --topic orders --server HOST:1909%d", node))...)
	cmd.Stdin = strings.NewReader(value + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("produce: %v: %s", err, out)
	}
}

// TestCluster_Life: a plain store becomes a cluster, is operated, and becomes a plain store again.
// holdAndEnd leaves a transaction open, finds it on the page of a node that does not lead, and ends it. Its
// record has an old time, which says nothing about the transaction.
func (s *site) holdAndEnd(node int) {
	server := fmt.Sprintf("%s:1909%d", s.host, node)
	c, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.TransactionalID("billing-7"), kgo.TransactionTimeout(10*time.Minute))
	if err != nil {
		s.Fatal(err)
	}
	defer c.Close()
	s.want(0, "created", "topic create held --server "+server)
	if err := errors.Join(c.BeginTransaction(), c.ProduceSync(s.Context(), &kgo.Record{Topic: "held", Timestamp: time.Unix(1e9, 0)}).FirstErr()); err != nil {
		s.Fatal(err)
	}
	s.page(node, "", `(?s)open for \d+ (s|min).*held-0.*<code>oncelog txn abort billing-7 --server `+server)
	s.want(0, "billing-7", "txn abort billing-7 --server "+server)
	s.page(node, "metrics", "oncelog_oldest_transaction_age_seconds 0\n")
}

func TestCluster_Life(t *testing.T) {
	sample.Slow(t)
	s := newSite(t)
	const flags, wait = threeNodes + " --cluster-key DIR/key.pem", "cluster status --wait --timeout 2m --server HOST:1909"
	s.write("key.pem", s.want(0, "PRIVATE KEY", "cluster key"))
	s.serve(2, " --create-topics")
	s.want(0, "created", "topic create orders --server HOST:19092")
	s.produce(2, "apples")
	s.want(2, "no node of a cluster", "cluster status --server HOST:19092")
	s.stop(2, syscall.SIGTERM)
	prepared := s.leavePrepared("n2")

	s.serve(1, flags)
	s.page(1, "health", `(?s)^503 .*wait.*2.*3`)
	s.want(1, `(?s)waiting.*down.*down.*wait`, "cluster status --server HOST:19091")
	s.serve(2, flags)
	s.write("short.properties", "offsets.retention.minutes=60\n")
	s.serve(3, flags+" --config DIR/short.properties")
	s.want(0, "1 more node may fail", wait+"1")
	s.page(1, "metrics", "oncelog_cluster_disagreements 1\n")
	s.want(0, `offsets.retention.minutes is "10080" on node 1 and "60" on node 3`, wait+"1")
	s.want(2, "number 2 belongs to", "serve --data DIR/twin --listen HOST:0 --node 2 --cluster 1=HOST:19191,2=HOST:19195 --cluster-key DIR/key.pem")
	s.want(2, "address of --listen", "cluster status --server HOST:19191")
	s.page(3, "health", "^200 ok")
	s.page(3, "metrics", `(?s)oncelog_cluster_may_fail 1\n.*oncelog_cluster_node_in_sync\{node="1"\} 1`)
	s.want(0, "leads", "cluster lead 3 --server HOST:19091")
	s.want(0, `"leader":3`, wait+"2 -o json")
	s.produce(1, "pears")
	s.resolvePrepared(1, prepared)
	s.holdAndEnd(1)
	s.want(2, "node 7", "cluster lead 7 --server HOST:19091")
	s.want(2, "node 7", "cluster remove 7 --server HOST:19091")
	s.want(0, `"level":5`, "cluster upgrade --server HOST:19091 -o json")
	s.want(0, "copy", "backup --peer HOST:19192 --cluster-key DIR/key.pem DIR/copy")
	wantPrivate(t, filepath.Join(s.dir, "copy"))
	s.want(2, "key", "backup --peer HOST:19192 DIR/none")
	s.want(0, `(?s)apples.*pears`, "consume DIR/copy --topic orders")

	if status := s.stop(3, syscall.SIGTERM); status != 0 {
		t.Errorf("the leader stops with the status %d", status)
	}
	s.produce(1, "plums")
	s.want(1, `(?s)down.*no more nodes may fail`, "cluster status --server HOST:19093,HOST:19091")
	s.want(2, "refused.*in sync", "cluster remove 1 --server HOST:19092")
	s.want(2, "--cluster", "serve --data DIR/n3 --listen HOST:0")
	s.want(2, `^\{.*"level":"ERROR".*--cluster.*\}\n$`, "serve --data DIR/n3 --listen HOST:0 --log-format json")
	for _, command := range []string{"topics", "verify", "dump"} {
		s.want(2, "n1: the directory belongs to a member", command+" DIR/n1")
	}
	s.want(0, "start it with --node 4", "cluster add 4=HOST:19194 --server HOST:19091")
	s.serve(4, " --cluster-key DIR/key.pem --cluster 1=HOST:19191 --cluster 4=HOST:19194")
	s.want(0, "removed", "cluster remove 3 --server HOST:19091")
	s.want(0, "1 more node may fail", wait+"4")
	s.want(2, "in use|locked", "cluster detach DIR/n4")
	s.stop(4, syscall.SIGKILL)
	s.want(0, "plain store", "cluster detach DIR/n4")
	s.want(0, `(?s)apples.*pears.*plums`, "consume DIR/n4 --topic orders")
	s.want(0, "", "verify DIR/n4")
}

// TestCluster_DetachReportsLoss: the store of a damaged node must not pass for a whole one.
func TestCluster_DetachReportsLoss(t *testing.T) {
	sample.Slow(t)
	for name, pattern := range map[string]string{"oncelog.raft": "after entry .* is lost", "orders-0": "orders-0, were damaged"} {
		s := newSite(t)
		s.serve(1, " --cluster 1=HOST:19191")
		s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
		s.want(0, "created", "topic create orders --server HOST:19091")
		s.produce(1, "apples")
		s.stop(1, syscall.SIGKILL)
		if err := os.RemoveAll(filepath.Join(s.dir, "n1", name)); err != nil {
			t.Fatal(err)
		}
		s.want(1, "(?s)"+pattern+".*another node", "cluster detach DIR/n1")
	}
}

// TestCluster_BackupAppliesRaftLog: a node can stop cleanly with acknowledged records that only its Raft log has.
func TestCluster_BackupAppliesRaftLog(t *testing.T) {
	s := newSite(t)
	start := func() {
		s.serve(1, " --cluster 1=HOST:19191 --create-topics")
		s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
	}
	start()
	s.produce(1, "apples")
	s.stop(1, syscall.SIGTERM)
	s.want(0, `orders-0\s+copied`, "backup DIR/n1 DIR/first")
	later, behind := filepath.Join(s.dir, "n1"), filepath.Join(s.dir, "behind")
	if err := os.CopyFS(behind, os.DirFS(later)); err != nil {
		t.Fatal(err)
	}
	start()
	s.produce(1, "pears")
	s.stop(1, syscall.SIGTERM)
	for _, name := range []string{"oncelog.raft", "oncelog.node"} {
		target := filepath.Join(behind, name)
		if err := errors.Join(os.RemoveAll(target), os.Rename(filepath.Join(later, name), target)); err != nil {
			t.Fatal(err)
		}
	}
	s.want(0, "", "backup DIR/behind DIR/second")
	s.want(0, `(?s)apples.*pears`, "consume DIR/second --topic orders")
}

// TestCluster_KeepsKafkasRecords: --node is no sign that Kafka's default retention is right.
func TestCluster_KeepsKafkasRecords(t *testing.T) {
	s := newSite(t)
	for _, part := range []string{"data", "meta"} {
		if err := os.CopyFS(filepath.Join(s.dir, "n1"), os.DirFS("../../testdata/kafka-4.1.2/plain/"+part)); err != nil {
			t.Fatal(err)
		}
	}
	for _, complete := range []string{"", "log.cleanup.policy=delete"} {
		s.write("server.properties", complete)
		s.serve(1, " --cluster 1=HOST:19191 --config DIR/server.properties")
		s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
		s.want(0, "", "topic alter plain-gzip --unset retention.ms --server HOST:19091")
		out := s.want(0, "", "topic describe plain-gzip --server HOST:19091")
		if keeps := regexp.MustCompile(`cleanup.policy +""`).MatchString(out); keeps != (complete == "") {
			t.Errorf("with the properties %q the topic keeps all records: %v\n%s", complete, keeps, out)
		}
		s.stop(1, syscall.SIGTERM)
	}
}

// TestCluster_WrongUsage: each refusal says what to do, and makes no directory.
func TestCluster_WrongUsage(t *testing.T) {
	s := newSite(t)
	s.write("bad.pem", "secret")
	s.write("alone", "oncelog.cluster.plaintext=true")
	s.write("ca", "oncelog.cluster.ca=ca.pem")
	s.write("meta", "metadata.log.dir=../../testdata/kafka-4.1.2/plain/meta")
	s.write("force", "oncelog.take.over=force")
	const serve = "serve --data DIR/n --listen HOST:0"
	for line, pattern := range map[string]string{
		serve + threeNodes:                                         "add --node",
		serve + " --node 4" + threeNodes:                           "node 4 is not in the list",
		serve + " --node one" + threeNodes:                         "--node",
		serve + " --node 1 --cluster HOST:19191":                   "NUMBER=HOST:PORT",
		serve + " --node 1 --cluster 1=HOST":                       "NUMBER=HOST:PORT",
		serve + " --node 1 --cluster 1=HOST:19191,1=HOST:19192":    "each number once",
		serve + " --node 1 --cluster 1=HOST:19191,2=HOST:19191":    "same address",
		serve + " --node 1 --durability os" + threeNodes:           "cannot be os",
		serve + " --node 1 --virtual-brokers 3" + threeNodes:       "real nodes",
		serve + " --node 1 --cluster-key DIR/bad.pem" + threeNodes: "oncelog cluster key",
		serve + " --node 1 --cluster-key DIR/none" + threeNodes:    "no such file",
		serve + " --node 1 --config DIR/ca" + threeNodes:           "add --cluster-key",
		serve + " --node 1 --config DIR/meta" + threeNodes:         "metadata.log.dir.*without --cluster",
		serve + " --node 1 --config DIR/force" + threeNodes:        "oncelog.take.over.*without --cluster",
		serve + " --cluster-key DIR/bad.pem":                       "add --cluster",
		serve + " --config DIR/alone":                              "add --cluster",
		"cluster status":                                           "--server",
		"cluster add HOST:19194 --server HOST:19091":               "lacks the number",
		"cluster remove two --server HOST:19091":                   "no number",
		"cluster detach DIR/n":                                     "/n",
		"backup --peer HOST:19191 DIR/a DIR/n":                     "without DIR",
		"backup --cluster-key DIR/bad.pem DIR/a DIR/n":             "need --peer",
	} {
		s.want(2, pattern, line)
		if _, err := os.Stat(filepath.Join(s.dir, "n")); err == nil {
			t.Fatalf("oncelog %s makes the directory", line)
		}
	}
}
