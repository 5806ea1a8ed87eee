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
	"testing"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// twoSites has the processes of a cluster whose nodes 1 to 3 are at one site, and 4 to 6 at another.
type twoSites struct {
	testing.TB
	dir     string
	links   *links
	proxied func(node int) bool

	mu      sync.Mutex
	running map[int]*serveproc.Process
	lists   map[int]string // the --cluster of each node
}

const nodesPerSite = 3

func siteOf(node int) int { return (node - 1) / nodesPerSite }

func siteAddress(kind, node int) string {
	return fmt.Sprint("127.0.0.1:", *firstPort+kind*2*nodesPerSite+node)
}

// newTwoSites starts the proxies of some nodes, and the three voters of the first site.
func newTwoSites(t testing.TB, proxied func(node int) bool) *twoSites {
	if *command == "" {
		t.Skip("run make cluster-sites or make bench-standby")
	}
	s := &twoSites{TB: t, dir: t.TempDir(), proxied: proxied, running: map[int]*serveproc.Process{}, lists: map[int]string{}}
	s.links = newLinks(s.pids, func(err error) { t.Error(err) })
	s.links.line.siteOf = siteOf
	t.Cleanup(s.links.close)
	for node := 1; node <= 2*nodesPerSite; node++ {
		s.must(s.links.listen(node, siteAddress(portProxy, node), siteAddress(portPeers, node)))
	}
	key, err := cluster.NewKey()
	s.must(err)
	s.must(os.WriteFile(keyFile(s.dir), key, 0o600))
	for node := 1; node <= nodesPerSite; node++ {
		s.lists[node] = s.peer(1) + "," + s.peer(2) + "," + s.peer(3)
		s.start(node)
	}
	s.settle(1)
	return s
}

func (s *twoSites) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *twoSites) await(what string, reached func() bool) {
	s.Helper()
	for end := time.Now().Add(patience); !reached(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func (s *twoSites) pids() map[int]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	pids := map[int]int{}
	for node, p := range s.running {
		pids[node] = p.Cmd.Process.Pid
	}
	return pids
}

func (s *twoSites) data(node int) string { return filepath.Join(s.dir, fmt.Sprint("n", node)) }

// peer returns the entry of a node in --cluster.
func (s *twoSites) peer(node int) string {
	if s.proxied(node) {
		return fmt.Sprint(node, "=", siteAddress(portProxy, node))
	}
	return fmt.Sprint(node, "=", siteAddress(portPeers, node))
}

func (s *twoSites) start(node int) *serveproc.Process {
	properties := s.data(node) + ".properties"
	s.must(os.WriteFile(properties, []byte("oncelog.cluster.listen="+siteAddress(portPeers, node)), 0o644))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[node] = serveproc.StartForTest(s.TB, serveproc.Command(*command, "--data", s.data(node), "--config", properties,
		"--listen", siteAddress(portClients, node), "--node", fmt.Sprint(node), "--cluster", s.lists[node], "--cluster-key", keyFile(s.dir)))
	return s.running[node]
}

// try runs the command, and returns its output.
func (s *twoSites) try(format string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	line := fmt.Sprintf(format, args...)
	out, err := exec.CommandContext(ctx, *command, strings.Fields(line)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("oncelog %s: %w\n%s", line, err, out)
	}
	return string(out), err
}

// order runs the command against a node.
func (s *twoSites) order(at int, format string, args ...any) string {
	s.Helper()
	out, err := s.try("%s --timeout %v --server %s", fmt.Sprintf(format, args...), patience, siteAddress(portClients, at))
	s.must(err)
	return out
}

func (s *twoSites) settle(at int) { s.order(at, "cluster status --wait") }

// add adds a node with an empty directory, and starts it with the list that the command prints.
func (s *twoSites) add(at, node int, flags string) {
	s.must(os.RemoveAll(s.data(node)))
	_, list, _ := strings.Cut(s.order(at, "cluster add %s %s", s.peer(node), flags), " --cluster ")
	s.lists[node] = strings.Fields(list)[0]
	s.start(node)
}

// lag returns the lag that a node reports for the only standby, and whether that is known.
func (s *twoSites) lag(at int) (time.Duration, bool) {
	out, _ := s.try("cluster status -o json --server %s", siteAddress(portClients, at)) // It fails unless all are in sync.
	for line := range strings.Lines(out) {
		var row struct {
			Standby int
			Lag     *int64 `json:"lag_ms"`
		}
		if json.Unmarshal([]byte(line), &row) == nil && row.Standby > 0 && row.Lag != nil {
			return time.Duration(*row.Lag) * time.Millisecond, true
		}
	}
	return 0, false
}

func (s *twoSites) awaitStandby(at int) {
	s.await("a standby that is current", func() bool {
		lag, known := s.lag(at)
		return known && lag < 2*time.Second
	})
}
