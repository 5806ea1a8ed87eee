package clusterchaos

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/cluster"
)

var (
	command    = flag.String("chaos.oncelog", "", "the command; without it no process is started")
	oldCommand = flag.String("chaos.old", "", "the command of an earlier release, for TestUpgrade")
	seed       = flag.Uint64("chaos.seed", 0, "of the faults; 0: a random one")
	length     = flag.Duration("chaos.duration", 0, "of the faults of each test; each kind is played at least once")
	only       = flag.String("chaos.faults", "", "a regular expression for the names of the faults; empty: all")
	firstPort  = flag.Int("chaos.port", 22000, "the first of 25 ports on 127.0.0.1")
	dir        = flag.String("chaos.dir", "", "for the ledger, and the logs of runs that pass")
	failures   = flag.String("chaos.failures", "", "keeps the seed, history, logs and directories of each run that fails; empty: that of -chaos.dir")
	kafka      = flag.String("chaos.kafka", "", "the script that runs Apache Kafka, for TestOutages instead of the command")
	losses     = flag.Int("chaos.losses", 20, "of the main site, for TestSites")
	copiers    [][]string
	booker     []string
	libraries  [][]string
	resumers   [][]string

	asNode = flag.Int("chaos.node", 0, "internal: run as this node")
	bug    = flag.String("chaos.bug", "", "internal: with this seeded bug")
)

// setBug activates a seeded bug, in a build that has them.
var setBug = func(string) {}

func TestMain(m *testing.M) {
	flag.Func("chaos.copier", "the next program of the chain, with tabs between its arguments; it also gets SERVERS FROM TO", func(line string) error {
		copiers = append(copiers, strings.Split(line, "\t"))
		return nil
	})
	flag.Func("chaos.resumer", "a client for TestResume: its library and its arguments, with tabs between them", func(line string) error {
		resumers = append(resumers, strings.Split(line, "\t"))
		return nil
	})
	flag.Func("chaos.library", "a program for TestOutages: its library and its arguments, with tabs between them", func(line string) error {
		libraries = append(libraries, strings.Split(line, "\t"))
		return nil
	})
	flag.Func("chaos.booker", "the second client of TestSites, with tabs between its arguments; it also gets SERVER TOPIC PARTITIONS", func(line string) error {
		booker = strings.Split(line, "\t")
		return nil
	})
	flag.Parse()
	if *asNode == 0 {
		*seed = cmp.Or(*seed, 1+rand.Uint64N(1e9))
		os.Exit(m.Run())
	}
	setBug(*bug)
	if err := runEmbedded(&site{dir: *dir}, *asNode); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

func TestServe(t *testing.T) {
	r := newRun(t)
	r.copiers = len(copiers)
	r.judge(r.play(func() { r.torment(faults, *length) }))
}

func TestEmbedded(t *testing.T) {
	r := newRun(t)
	r.embed("")
	r.judge(r.play(func() { r.torment(faults, *length) }))
}

// run is one life of a cluster. Each field of the evidence has one writer until play returns.
type run struct {
	site
	evidence
	t        *testing.T
	history  history
	callers  []caller
	access   accessHistory
	events   *os.File   // gets what note prints
	random   *rand.Rand // chooses the faults
	played   []*tally
	library  bool            // the nodes are programs with package cluster
	jumps    int             // large steps of clocks so far
	finished bool            // the test has published its result
	report   string          // of the test, for the ledger
	sent     atomic.Int64    // records, to the chain
	arrived  [2]atomic.Int64 // at its end, for the consumers at the leader and at a follower
	copied   int             // records at the end of the chain when the faults were over
	term     int             // the last one
}

func newRun(t *testing.T) *run {
	if *command == "" || *dir == "" {
		t.Skip("run make cluster-chaos")
	}
	r := &run{t: t, history: history{begin: time.Now(), ends: map[int32]int64{}}, random: rand.New(rand.NewPCG(*seed, 0))}
	r.ctx, r.fail = context.WithCancelCause(t.Context())
	r.openRecord()
	r.dir, r.running, r.links = filepath.Join(r.logs, "data"), map[int]*process{}, newLinks(r.pids, r.fail)
	r.line, r.disks = r.serveLine, map[int]*disk{}
	for _, node := range nodes {
		r.disks[node] = &disk{fail: r.fail}
	}
	r.must(os.MkdirAll(r.dir, 0o755))
	key, err := cluster.NewKey()
	r.must(err)
	r.must(os.WriteFile(keyFile(r.dir), key, 0o600))
	r.addCallers(portClients, r.askBroker, verbAppend, verbCommit)
	r.addCallers(portClients, r.askBroker, verbEnd, verbFetch)
	return r
}

// embed makes the nodes programs with package cluster.
func (r *run) embed(bug string) {
	r.library = true
	r.line = func(node int) *exec.Cmd { return r.embeddedLine(node, bug) }
	r.addCallers(portLibrary, askEmbedded, verbAppendIf)
	r.addCallers(portLibrary, askEmbedded, verbAppendIf, verbAppendIf, verbCommit)
	r.addCallers(portLibrary, askEmbedded, verbEnd, verbFetch)
}

func (r *run) addCallers(port int, ask asker, verbs ...verb) {
	for _, node := range nodes {
		r.callers = append(r.callers, caller{len(r.callers), node, address(port, node), verbs, ask})
	}
}

// play runs the cluster and its clients under faults, and returns what was wrong.
func (r *run) play(torment func()) error {
	defer r.links.close()
	for _, node := range nodes {
		r.must(r.links.listen(node, address(portProxy, node), address(portPeers, node)))
	}
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	defer r.stop(syscall.SIGKILL, nodes...)
	r.start(nodes...)
	r.settle()
	r.createTopics()
	if r.ctx.Err() == nil {
		r.work(torment)
	}
	for _, node := range nodes {
		r.lead(node)
		r.final = append(r.final, r.read(append(slices.Clone(topicNames), tableTopic)))
	}
	if _, r.term = r.leader(); r.ctx.Err() == nil {
		r.stop(syscall.SIGTERM, nodes...)
	}
	r.calls, r.rights, r.attempts = r.history.calls, r.access.rights, r.access.attempts
	if err := errors.Join(context.Cause(r.ctx), r.saveEvidence()); err != nil {
		return err
	}
	return errors.Join(r.check(filepath.Join(r.logs, "history.html")), r.checkCopiers())
}

// forgotten matches the codes of a leader that lacks what the last one has acknowledged to a producer,
// as the libraries print them.
var forgotten = regexp.MustCompile(`(?im)^(start again|abort) after: .*(invalid_?txn_?state|out_?of_?order_?sequence|unknown_?producer_?id|invalid_?(pid|producer_id)_?mapping|unknown_?server).*`)

// checkCopiers returns an error for such a code. The records do not show it, since a copier begins again.
func (r *run) checkCopiers() error {
	for _, link := range chain[1 : r.copiers+1] {
		text, err := os.ReadFile(filepath.Join(r.logs, "copier-"+link.topic+".log"))
		if err != nil {
			return err
		}
		if line := forgotten.Find(text); line != nil {
			return fmt.Errorf("the copier to %s got a code that no fail-over may cause: %s", link.topic, line)
		}
	}
	return nil
}

// work runs the clients during the faults, and until the chain has copied everything.
func (r *run) work(torment func()) {
	for i, line := range copiers[:r.copiers] {
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Args = append(cmd.Args, strings.Join(servers(nodes...), ","), chain[i].topic, chain[i+1].topic)
		defer r.spawn("copier-"+chain[i+1].topic, cmd, nil).kill()
	}
	var writers, readers sync.WaitGroup
	arrived := &r.arrived
	working, stopWork := context.WithCancel(r.ctx)
	reading, stopReading := context.WithCancel(r.ctx)
	atLeader, atFollower := content{}, content{}
	r.seen = []content{atLeader, atFollower}
	readers.Go(func() { r.watch(reading, atLeader, &arrived[0]) })
	// Once its metadata lacks a follower, franz-go never asks that node, and so is not sent to the leader.
	recheck := kgo.RecheckPreferredReplicaInterval(patience / 3)
	readers.Go(func() { r.watch(reading, atFollower, &arrived[1], kgo.Rack(rack(2)), recheck) })
	writers.Go(func() { r.rotate(working) })
	for _, node := range nodes {
		writers.Go(func() { r.tryRights(working, node) })
	}
	writers.Go(func() { r.feed(working) })
	writers.Go(func() { r.transact(working) })
	for _, c := range r.callers {
		writers.Go(func() { c.run(working, &r.history, rand.New(rand.NewPCG(*seed, uint64(1+c.id)))) })
	}
	r.await("the first record at the end of the chain", func() bool { return arrived[0].Load() > 0 })

	torment()
	r.settle()
	r.copied = int(arrived[0].Load())
	r.note("the faults are over")
	stopWork()
	late := time.AfterFunc(patience, func() { r.fail(fmt.Errorf("the producers do not finish within %v", patience)) })
	writers.Wait()
	late.Stop()
	r.await("all records at the end of the chain", func() bool { return min(arrived[0].Load(), arrived[1].Load()) >= int64(len(r.fed)) })
	stopReading()
	readers.Wait()
}
