package clusterchaos

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

var nodes = []int{1, 2, 3}

// Each node has a port of each kind.
const (
	portClients = iota
	portProxy   // its address in the list of the cluster
	portPeers   // where it listens behind the proxy
	portLibrary // see embedded
	portLogin   // for clients with a password
)

func address(kind, node int) string {
	return fmt.Sprint("127.0.0.1:", *firstPort+kind*len(nodes)+node-1)
}

func servers(of ...int) (list []string) {
	for _, node := range of {
		list = append(list, address(portClients, node))
	}
	return list
}

// site has the processes of a run. An error ends ctx with it as the cause, and so every wait.
type site struct {
	ctx   context.Context
	fail  context.CancelCauseFunc
	dir   string                   // of the nodes' directories
	logs  string                   // directory
	line  func(node int) *exec.Cmd // the same at every start
	links *links
	disks map[int]*disk
	old   [4]atomic.Bool // by node: it runs the earlier release

	withoutSuperUser bool // Clients need the authorizer, which allows what has no ACL.

	mu      sync.Mutex
	running map[int]*process
}

// process fails the run if it ends without a signal from here.
type process struct {
	*exec.Cmd
	stopped atomic.Bool
	ended   chan struct{}
}

func (s *site) must(err error) {
	if err != nil {
		s.fail(err)
	}
}

func (s *site) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.ctx.Done():
	}
}

// await waits until reached returns true.
func (s *site) await(what string, reached func() bool) {
	for end := time.Now().Add(patience); s.ctx.Err() == nil && !reached(); s.sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.fail(fmt.Errorf("waited %v for %s", patience, what))
		}
	}
}

// spawn starts a process whose output goes to a log. If d is not nil, it can make its writes hang.
func (s *site) spawn(name string, cmd *exec.Cmd, d *disk) *process {
	var prepare func(<-chan struct{})
	if d != nil {
		prepare = d.attach // The thread keeps the filter of the disk.
	}
	p := &process{Cmd: cmd, ended: make(chan struct{})}
	started, err := serveproc.StartOnThread(cmd, filepath.Join(s.logs, name+".log"), prepare)
	if err != nil {
		s.fail(err)
		close(p.ended)
		return p
	}
	go func() { // stop waits for it
		defer close(p.ended)
		if <-started.Ended(); !p.stopped.Load() || cmd.ProcessState.ExitCode() > 0 {
			s.fail(fmt.Errorf("%s has ended by itself, or badly: %v", name, cmd.ProcessState))
		}
	}()
	return p
}

func (p *process) signal(signal syscall.Signal) {
	if signal == syscall.SIGKILL || signal == syscall.SIGTERM {
		p.stopped.Store(true)
	}
	if p.Process != nil {
		_ = p.Process.Signal(signal) // spawn reports an early end
	}
}

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	<-p.ended
}

func (s *site) data(node int) string { return filepath.Join(s.dir, fmt.Sprint("n", node)) }

func (s *site) start(which ...int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range which {
		s.running[node] = s.spawn(fmt.Sprint("node", node), s.line(node), s.disks[node])
	}
}

// signal sends a signal to those of the nodes that run, and returns their processes.
func (s *site) signal(signal syscall.Signal, which ...int) (list []*process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range which {
		if p := s.running[node]; p != nil {
			p.signal(signal)
			list = append(list, p)
		}
	}
	return list
}

// stop ends nodes at the same moment.
func (s *site) stop(signal syscall.Signal, which ...int) {
	for _, p := range s.signal(signal, which...) {
		select {
		case <-p.ended:
		case <-time.After(patience):
			s.fail(fmt.Errorf("%v does not end after the signal %q", p.Args, signal))
			p.signal(syscall.SIGQUIT) // its log gets the stacks
			<-p.ended
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range which {
		delete(s.running, node)
	}
}

func (s *site) pids() map[int]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	pids := map[int]int{}
	for node, p := range s.running {
		if p.Process != nil {
			pids[node] = p.Process.Pid
		}
	}
	return pids
}

// program returns the command that a node runs.
func (s *site) program(node int) string {
	if s.old[node].Load() {
		return *oldCommand
	}
	return *command
}

// cluster runs "oncelog cluster" against some nodes, with the program of the first of them.
func (s *site) cluster(line string, ask ...int) (string, error) {
	args := append(strings.Fields("cluster "+line), "--server", strings.Join(servers(ask...), ","))
	out, err := exec.CommandContext(s.ctx, s.program(ask[0]), args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("oncelog %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// settle waits until each node says that all are in sync.
func (s *site) settle() {
	for _, node := range nodes {
		_, err := s.cluster(fmt.Sprint("status --wait --timeout ", patience), node)
		s.must(err)
	}
}

// leader waits until a node knows a leader, and returns that and its term.
func (s *site) leader() (node, term int) {
	node = nodes[0] // if the run has failed
	s.await("a leader", func() bool {
		out, _ := s.cluster("status -o json", nodes...) // it fails unless all are in sync
		for line := range strings.Lines(out) {
			var row struct{ Leader, Term int }
			if json.Unmarshal([]byte(line), &row) == nil && row.Leader > 0 {
				node, term = row.Leader, row.Term
				return true
			}
		}
		return false
	})
	return node, term
}

// lead moves the lead. An election may come between, so it tries again.
func (s *site) lead(node int) {
	s.await(fmt.Sprint("the lead of node ", node), func() bool {
		s.settle()
		_, err := s.cluster(fmt.Sprint("lead ", node), nodes...)
		return err == nil
	})
}

// serveLine returns the command lines of "oncelog serve".
func (s *site) serveLine(node int) *exec.Cmd {
	var list []string
	for _, n := range nodes {
		list = append(list, fmt.Sprintf("%d=%s", n, address(portProxy, n)))
	}
	properties := s.data(node) + ".properties"
	text := fmt.Sprintf(serveProperties, address(portClients, node), address(portLogin, node), address(portPeers, node), rack(node))
	s.must(os.WriteFile(properties, []byte(text+s.accessProperties()), 0o644))
	return serveproc.Command(s.program(node), "--data", s.data(node), "--config", properties,
		"--node", fmt.Sprint(node), "--cluster", strings.Join(list, ","), "--cluster-key", keyFile(s.dir))
}

const serveProperties = `listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s
oncelog.cluster.listen=%s
broker.rack=%s
log.cleaner.backoff.ms=1000
log.retention.check.interval.ms=1000
`

func (s *site) accessProperties() string {
	const authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
	if s.withoutSuperUser {
		return authorizer + "allow.everyone.if.no.acl.found=true\n"
	}
	return authorizer + "super.users=User:ANONYMOUS\n"
}

func rack(node int) string { return fmt.Sprint("rack", node) }

func keyFile(dir string) string { return filepath.Join(dir, "cluster.pem") }
