package main

import (
	"encoding/csv"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/oncelog/oncelog/broker/brokertest"
)

// failure runs a command line that must fail, and returns its standard error.
func failure(t *testing.T, args ...string) string {
	t.Helper()
	var stdout, stderr strings.Builder
	if run(args, &stdout, &stderr) == 0 {
		t.Fatalf("%q has succeeded", args)
	}
	return stderr.String()
}

var advice = regexp.MustCompile(`'oncelog ([^']+)'`)

// pasteAdvice runs every command that a message quotes, and checks their number.
func pasteAdvice(t *testing.T, message string, want int) {
	t.Helper()
	all := advice.FindAllStringSubmatch(message, -1)
	if len(all) != want {
		t.Errorf("want %d commands in: %s", want, message)
	}
	for _, found := range all {
		words := csv.NewReader(strings.NewReader(found[1])) // It reads double quotes as a shell does.
		words.Comma = ' '
		args, err := words.Read()
		noError(t, err)
		var stdout, stderr strings.Builder
		if run(args, &stdout, &stderr) != 0 {
			t.Errorf("the advice %s fails: %s", found[0], &stderr)
		}
	}
}

func TestAdvice_NamesTheBroker(t *testing.T) {
	t.Parallel()
	address := brokertest.Start(t, "orders").Addr()
	config := filepath.Join(t.TempDir(), "my client.properties")
	noError(t, os.WriteFile(config, []byte("bootstrap.servers="+address), 0o600))
	for topic, where := range map[string]string{"order": "--server=" + address, "-order": "--client-config=" + config} {
		pasteAdvice(t, failure(t, "consume", "--topic="+topic, where), 2)
		pasteAdvice(t, failure(t, "group", "describe", "missing", where), 1)
		pasteAdvice(t, failure(t, "txn", "describe", "missing", where), 1)
		pasteAdvice(t, failure(t, "user", "delete", "missing", where), 1)
		pasteAdvice(t, failure(t, "config", "unset", "retention", "--topic", "orders", where), 1)
	}
}

func TestAdvice_NamesTheDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "my data")
	noError(t, os.Rename(newShop(t).where, dir))
	pasteAdvice(t, failure(t, "group", "describe", dir, "missing"), 1)
	pasteAdvice(t, failure(t, "txn", "describe", dir, "missing"), 1)
	pasteAdvice(t, failure(t, "compact", dir, "--topic", "missing"), 1)
}

func TestRemedies_OfClients(t *testing.T) {
	t.Parallel()
	_, admin, ann := guardedShop(t)
	admin.want(0, "", "topic create prices WHERE --config cleanup.policy=compact")
	admin.want(2, "add -K :", "produce WHERE --topic prices", admin.save("apples\n"))
	admin.want(2, "because -Z", "produce WHERE --topic prices -K : -Z", admin.save(":apples\n"))
	for _, line := range []string{"topic create bills", "topic delete bills prices", "user list", "consume --topic prices"} {
		ann.want(2, `for the user "ann". An administrator can allow it: see 'oncelog acl add --help'`, line+" WHERE")
	}

	closed, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	noError(t, closed.Close())
	stopped := shop{t, "--server=" + closed.Addr().String()}
	for _, line := range []string{"topic list", "cluster status"} { // A wait for the timeout would outlast the test.
		stopped.want(2, "Check the address in --server", line+" WHERE --timeout 24h")
	}
}

// TestRemedies_WithoutAnswer: a listener that wants a password may end or ignore the connection in any way.
func TestRemedies_WithoutAnswer(t *testing.T) {
	t.Parallel()
	guarded, _, _ := guardedShop(t)
	listen := func(serve func(*net.TCPConn)) string {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		noError(t, err)
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		t.Cleanup(func() { l.Close() })
		wg.Go(func() {
			for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
				serve(conn)
				conn.Close()
			}
		})
		return l.Addr().String()
	}
	resets := listen(func(conn *net.TCPConn) {
		_, _ = conn.Read(make([]byte, 1))
		_ = conn.SetLinger(0)
	})
	silent := listen(func(conn *net.TCPConn) { _, _ = io.Copy(io.Discard, conn) })
	for _, address := range []string{guarded.Addrs()[1], resets, silent} {
		for _, line := range []string{"topic list", "user list", "cluster status"} {
			var got string
			for _, timeout := range []string{"50ms", "1s", "20s"} {
				got = failure(t, strings.Fields(line+" --timeout "+timeout+" --server "+address)...)
				if !strings.Contains(got, "unable to dial") { // A busy machine may not even connect in a short time.
					break
				}
			}
			if strings.Count(got, "--client-config") != 1 {
				t.Errorf("%s must name --client-config once: %s", line, got)
			}
		}
	}
}

func TestRemedies_OfHabitsFromKafka(t *testing.T) {
	t.Parallel()
	s := shop{t, "--server=" + brokertest.Start(t).Addr()}
	s.want(2, "--any-replication", "topic create orders WHERE --replicas 3")
	s.want(0, "", "topic create orders WHERE --partitions 3")
	s.want(2, "has no partition 7: --partition takes 0 to 2", "produce WHERE --topic orders --partition 7", s.save("apples\n"))
	if got := failure(t, "serve", "server.properties"); !strings.Contains(got, "--config server.properties") {
		t.Error(got)
	}
}

func TestRemedies_OfListeners(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer taken.Close()
	node := "--data DIR --listen 127.0.0.1:0 --node 1 "
	config := shop{T: t}.save("oncelog.cluster.listen=" + taken.Addr().String())
	for flags, setting := range map[string]string{
		"--memory --listen TAKEN":                     "--listen",
		"--memory --listen 127.0.0.1:0 --admin TAKEN": "--admin",
		node + "--cluster 1=TAKEN":                    "--cluster",
		node + "--cluster 1=TAKEN --config " + config: "that property",
	} {
		line := strings.NewReplacer("TAKEN", taken.Addr().String(), "DIR", t.TempDir()).Replace("serve " + flags)
		if got := failure(t, strings.Fields(line)...); !strings.Contains(got, "choose another port in "+setting) {
			t.Errorf("%s: %s", flags, got)
		}
	}
}
