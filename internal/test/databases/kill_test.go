package databases

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/databases/postgres"
)

var kills = flag.Int("kills", 6, "how many faults a kill test of a single store plays; a cluster gets half as many")

// The server crashes too. It would lose the last commits, if sqltx did not override its setting.
func TestKill_Postgres(t *testing.T) {
	t.Parallel()
	server, err := postgres.Start("", "synchronous_commit=off")
	check(t, err)
	t.Cleanup(func() { check(t, server.Close()) })
	d := newPostgres(t, server)
	d.exec(t, "CHECKPOINT")
	d.direct.SetMaxIdleConns(0) // A crash would break them.
	r := newKillRun(t, d, 1, false)
	for round := range *kills {
		writer := r.awaitProgress(nil)
		if round%3 == 2 {
			check(t, server.Crash())
		} else {
			r.restart(writer)
		}
	}
	r.pass()
}

func TestKill_SQLite(t *testing.T) {
	t.Parallel()
	r := newKillRun(t, newSQLite(t), 1, false)
	for range *kills {
		r.restart(r.awaitProgress(nil))
	}
	r.pass()
}

// Only one process can open a directory, so a zombie needs a cluster.
func TestKill_ClusterWithZombies(t *testing.T) {
	t.Parallel()
	r := newKillRun(t, newPostgres(t, shared), 3, false)
	for round := range *kills / 2 {
		if leader := r.awaitProgress(nil); round%3 == 1 {
			r.restart(leader)
		} else {
			r.pause(leader)
		}
	}
	r.pass()
}

// killRun has the processes of a kill test, and what they have reported.
type killRun struct {
	t        *testing.T
	database *database
	children []*child
	fatal    func(...any) // ends the run because the service cannot go on

	mu       sync.Mutex        // guards the following, and the counters of the children
	results  map[string]string // by item
	resolved int
	crashes  []string // of children that ended by themselves
}

type child struct {
	service
	listener *os.File // The test keeps the port while the process restarts.
	process  *os.Process
	exited   chan struct{}

	commits, stops int
	killed         bool
}

func newKillRun(t *testing.T, d *database, nodes int32, unfenced bool) *killRun {
	r := &killRun{t: t, database: d, fatal: t.Fatal, results: map[string]string{}}
	if d.proxy != nil {
		d.proxy.hook.Store(new(disturb))
	}
	peers := map[int32]string{}
	for node := range nodes {
		c := &child{service: service{
			Driver: d.driver, Source: d.source, Dir: filepath.Join(t.TempDir(), "data"), Node: node, Peers: peers, Unfenced: unfenced,
		}}
		if nodes > 1 {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			check(t, err)
			peers[node] = l.Addr().String()
			c.listener, err = l.File()
			check(t, errors.Join(err, l.Close()))
			t.Cleanup(func() { c.listener.Close() })
		}
		r.children = append(r.children, c)
	}
	t.Cleanup(r.killAll)
	for _, c := range r.children {
		r.start(c)
	}
	return r
}

// disturb delays every message, so that faults often meet one in flight, and breaks some commits.
func disturb(l *link, message []byte) {
	if bytes.Contains(message, []byte(commitMessage)) {
		switch rand.IntN(40) {
		case 0:
			l.cutServer()
		case 1:
			l.cutClient()
			time.Sleep(rand.N(100 * time.Millisecond))
		}
	}
	time.Sleep(rand.N(4 * time.Millisecond))
}

func (r *killRun) start(c *child) {
	settings, err := json.Marshal(c.service)
	check(r.t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childVariable+"="+string(settings))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if c.listener != nil {
		cmd.ExtraFiles = []*os.File{c.listener}
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	check(r.t, err)
	check(r.t, cmd.Start())
	c.process, c.exited, c.killed = cmd.Process, make(chan struct{}), false
	go func() {
		defer close(c.exited)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			r.note(c, lines.Text())
		}
		err := cmd.Wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		if !c.killed {
			r.crashes = append(r.crashes, fmt.Sprintf("node %d has ended: %v\n%s", c.Node, err, &stderr))
		} else if r.t.Failed() {
			r.t.Logf("node %d:\n%s", c.Node, &stderr)
		}
	}()
}

func (r *killRun) note(c *child, line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch event, argument, _ := strings.Cut(line, " "); event {
	case "opened":
		n, _ := strconv.Atoi(argument) // It is only logged.
		r.resolved += n
	case "stopped":
		c.stops++
	case "committed":
		c.commits++
		fallthrough
	default:
		r.results[argument] = event
	}
}

// await waits for a condition on the children's reports.
func (r *killRun) await(what string, holds func() bool) {
	r.t.Helper()
	eventually(r.t, what, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.crashes) > 0 {
			r.fatal(r.crashes)
		}
		return holds()
	})
}

// awaitProgress returns a child other than except, a random time after it has committed some more orders.
func (r *killRun) awaitProgress(except *child) (writer *child) {
	r.t.Helper()
	r.mu.Lock()
	for _, c := range r.children {
		c.commits = 0
	}
	r.mu.Unlock()
	r.await("a process commits", func() bool {
		for _, c := range r.children {
			if c != except && c.commits >= 5*childWriters {
				writer = c
			}
		}
		return writer != nil
	})
	time.Sleep(rand.N(150 * time.Millisecond))
	return writer
}

func (r *killRun) kill(c *child) {
	r.mu.Lock()
	c.killed = true
	r.mu.Unlock()
	if err := c.process.Kill(); !errors.Is(err, os.ErrProcessDone) {
		check(r.t, err)
	}
	<-c.exited
}

func (r *killRun) killAll() {
	for _, c := range r.children {
		if c.process != nil {
			r.kill(c)
		}
	}
}

// restart kills a child. Sometimes it kills the next one too, which may be resolving transactions.
func (r *killRun) restart(c *child) {
	r.kill(c)
	r.start(c)
	if rand.IntN(3) == 0 {
		time.Sleep(rand.N(200 * time.Millisecond))
		r.kill(c)
		r.start(c)
	}
}

// pause stops the leader until another node has taken over, and then lets it finish its transactions.
func (r *killRun) pause(leader *child) {
	r.mu.Lock()
	stops := leader.stops
	r.mu.Unlock()
	check(r.t, leader.process.Signal(syscall.SIGSTOP))
	r.awaitProgress(leader)
	check(r.t, leader.process.Signal(syscall.SIGCONT))
	r.await("the former leader stops", func() bool { return leader.stops > stops })
}

// pass requires that the run ends without a problem.
func (r *killRun) pass() {
	for _, problem := range r.finish() {
		r.t.Error(problem)
	}
}

// finish kills all children, and compares the table with the topic and with the results of Transact.
func (r *killRun) finish() (problems []string) {
	r.awaitProgress(nil)
	r.killAll()
	inTopic := map[string]int{}
	for _, item := range r.recoverTopic() {
		inTopic[item]++
	}
	inTable := map[string]bool{}
	for _, item := range r.database.column(r.t, "SELECT item FROM orders") {
		inTable[item] = true
		if inTopic[item] != 1 {
			problems = append(problems, fmt.Sprintf("%s is in the table, and %d times in the topic", item, inTopic[item]))
		}
	}
	for item := range inTopic {
		if !inTable[item] {
			problems = append(problems, item+" is only in the topic")
		}
	}
	counts := map[string]int{}
	for item, result := range r.results {
		counts[result]++
		if result != "unknown" && inTable[item] != (result == "committed") {
			problems = append(problems, fmt.Sprintf("%s was reported as %s, but the table disagrees", item, result))
		}
	}
	r.t.Logf("%d rows, results %v, %d prepared transactions resolved at startup", len(inTable), counts, r.resolved)
	return append(problems, r.crashes...)
}

// recoverTopic runs the service's startup in this process, and reads the topic.
func (r *killRun) recoverTopic() []string {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	topics := make(chan []string, len(r.children))
	read := func(ctx context.Context, store *oncelog.Store) error {
		p, err := openShop(ctx, store, r.database.direct, 1)
		if err != nil {
			return err
		}
		topic, err := readTopic(ctx, store)
		if err = errors.Join(err, p.Close(ctx)); err == nil {
			topics <- topic
			cancel()
		}
		return err
	}
	var results []<-chan error
	for _, c := range r.children {
		results = append(results, inBackground(func() error {
			defer cancel()
			return c.run(ctx, c.listener, read)
		}))
	}
	var failures error
	for _, result := range results {
		failures = errors.Join(failures, <-result)
	}
	if len(topics) == 0 {
		r.fatal("the topic cannot be read:", failures)
	}
	return <-topics
}
