package clusterchaos

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	resumeTopic = "resumed" // of the transactional producers; the consumers read callsTopic
	// resumeSlack is how much longer than its request timeout a client may take.
	resumeSlack = 10 * time.Second
	// pauseMax ends the wait for clients of a paused leader, which have only their own timeouts.
	pauseMax = 150 * time.Second
)

// requestTimeouts has the default time after which each client gives up a request.
var requestTimeouts = map[string]time.Duration{
	"Java consumer":       30 * time.Second, // request.timeout.ms
	"Java producer":       30 * time.Second,
	"librdkafka consumer": 60 * time.Second, // socket.timeout.ms
	"librdkafka producer": 30 * time.Second, // request.timeout.ms
	"franz-go consumer":   15 * time.Second, // RequestTimeoutOverhead and FetchMaxWait
	"franz-go producer":   20 * time.Second, // RequestTimeoutOverhead and ProduceRequestTimeout
}

// shortSettings has the settings with which the programs of other libraries notice a paused leader sooner.
var shortSettings = map[string][]string{
	"Java":       {"request.timeout.ms=5000", "metadata.max.age.ms=5000"},
	"librdkafka": {"socket.timeout.ms=5000", "socket.connection.setup.timeout.ms=5000", "topic.metadata.refresh.interval.ms=5000"},
}

var shortOptions = []kgo.Opt{
	kgo.RequestTimeoutOverhead(2 * time.Second), kgo.ProduceRequestTimeout(3 * time.Second), kgo.FetchMaxWait(time.Second),
	kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(5 * time.Second),
}

// The variants of each client, in addition to that with default settings.
const (
	shortened = ", short timeouts"
	nearby    = ", with a rack" // that of node 2; all other settings are the defaults
)

// limitOf returns the time within which a client must resume, or false if it is only measured.
func limitOf(client string) (time.Duration, bool) {
	timeout, found := requestTimeouts[strings.TrimSuffix(client, nearby)]
	return timeout + resumeSlack, found
}

// TestResume measures how long consumers and transactional producers stand still when the leader fails
// and stays that way. Each library runs with its default settings, with a rack, and with short timeouts.
// A consumer has resumed when it gets a record that was made after the fault began, and a producer when it has
// committed a transaction that it began after that.
func TestResume(t *testing.T) {
	if len(resumers) == 0 {
		t.Skip("run make cluster-resume")
	}
	m := &resumption{run: newRun(t), progress: map[string]time.Time{}, longest: map[[2]string]time.Duration{}}
	deck := []fault{
		{"isolated, stalled", func(s *scene) { m.isolate(s, stalled) }},
		{"isolated, reset", func(s *scene) { m.isolate(s, reset) }},
		{"follower isolated", m.isolateFollower},
		{"hanging disk", m.hang},
		{"SIGSTOP", m.pause},
	}
	err := m.play(func() {
		m.createTopic(resumeTopic, 1)
		defer m.startClients()()
		m.torment(deck, *length)
	})
	m.report = m.table(deck)
	if err == nil && len(m.late) > 0 {
		err = fmt.Errorf("clients have resumed too late:\n%s", strings.Join(m.late, "\n"))
	}
	m.judge(err)
}

// resumption is a run with clients whose progress is timed.
type resumption struct {
	*run
	clients []string
	longest map[[2]string]time.Duration // by client and fault; never: it has not resumed
	late    []string

	progressMu sync.Mutex
	progress   map[string]time.Time // by client: when its newest record was made, or its newest transaction began
}

func (m *resumption) advance(client string, t time.Time) {
	m.progressMu.Lock()
	defer m.progressMu.Unlock()
	if t.After(m.progress[client]) {
		m.progress[client] = t
	}
}

// waitingSince returns the clients that have made no progress since a time.
func (m *resumption) waitingSince(t time.Time) []string {
	m.progressMu.Lock()
	defer m.progressMu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.clients), func(client string) bool { return m.progress[client].After(t) })
}

// startClients starts a consumer and a producer for each library and set of settings.
func (m *resumption) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(m.ctx)
	var running sync.WaitGroup
	for _, variant := range []string{"", nearby, shortened} {
		for _, line := range resumers {
			m.clients = append(m.clients, line[0]+" consumer"+variant, line[0]+" producer"+variant)
			running.Go(func() { m.runProgram(ctx, line[0], variant, line[1:]) })
		}
		m.clients = append(m.clients, "franz-go consumer"+variant, "franz-go producer"+variant)
		options := []kgo.Opt{kgo.SeedBrokers(servers(nodes...)...)}
		options = slices.Concat(options, map[string][]kgo.Opt{shortened: shortOptions, nearby: {kgo.Rack(rack(2))}}[variant])
		running.Go(func() { m.runConsumer(ctx, "franz-go consumer"+variant, slices.Clone(options)) })
		running.Go(func() { m.runProducer(ctx, "franz-go producer"+variant, slices.Clone(options)) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// runProgram runs the clients of another library. The program gets SERVERS NAME FROM TO SETTING…, and
// prints "consumer MS" or "producer MS" for each progress.
func (m *resumption) runProgram(ctx context.Context, library, variant string, line []string) {
	name, settings := library, []string(nil)
	switch variant {
	case shortened:
		name, settings = name+"-short", shortSettings[library]
	case nearby:
		name, settings = name+"-rack", []string{"client.rack=" + rack(2)}
	}
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Args = slices.Concat(cmd.Args, []string{strings.Join(servers(nodes...), ","), name, callsTopic, resumeTopic}, settings)
	out, in, err := os.Pipe()
	if m.must(err); err != nil {
		return
	}
	defer out.Close()
	cmd.Stdout = in
	context.AfterFunc(ctx, m.spawn(name, cmd, nil).kill)
	m.must(in.Close())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var role string
		var ms int64
		if _, err := fmt.Sscan(lines.Text(), &role, &ms); err != nil {
			m.fail(fmt.Errorf("%s prints %q: %w", name, lines.Text(), err))
		}
		m.advance(library+" "+role+variant, time.UnixMilli(ms))
	}
}

func (m *resumption) runConsumer(ctx context.Context, name string, options []kgo.Opt) {
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(name), kgo.ConsumeTopics(callsTopic))...)
	if m.must(err); err != nil {
		return
	}
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { m.advance(name, r.Timestamp) })
	}
}

// runProducer commits one record after another. After an error it takes a new client.
func (m *resumption) runProducer(ctx context.Context, name string, options []kgo.Opt) {
	for ctx.Err() == nil {
		client, err := kgo.NewClient(append(options, kgo.TransactionalID(name))...)
		if m.must(err); err != nil {
			return
		}
		release := context.AfterFunc(ctx, client.Close) // a record that was sent outlives its context
		for ; err == nil; time.Sleep(100 * time.Millisecond) {
			begin := time.Now()
			if err = client.BeginTransaction(); err == nil {
				err = client.ProduceSync(ctx, &kgo.Record{Topic: resumeTopic, Value: []byte(name)}).FirstErr()
			}
			if err == nil {
				err = client.EndTransaction(ctx, kgo.TryCommit)
			}
			if err == nil {
				m.advance(name, begin)
			}
		}
		if release() {
			m.note("  %s starts again after: %v", name, err)
			client.Close()
		}
	}
}

// prepare waits until all nodes are in sync and all clients work, and finds the leader again.
func (m *resumption) prepare(s *scene) {
	s.settle()
	begin := time.Now()
	s.await("progress of all clients before the fault", func() bool { return len(m.waitingSince(begin)) == 0 })
	s.sleep(3*time.Second + s.hold)
	s.leader, _ = s.run.leader()
}

func (m *resumption) isolate(s *scene, how cut) {
	m.prepare(s)
	for _, link := range both(s.leader, without(s.leader)...) {
		s.links.set(link[0], link[1], how)
	}
	m.measure(s, "isolated, "+string(how), true)
	s.links.mend()
}

// isolateFollower cuts off the node from which the consumers with a rack read.
func (m *resumption) isolateFollower(s *scene) {
	s.lead(1)
	m.prepare(s)
	for _, link := range both(2, without(2)...) {
		s.links.set(link[0], link[1], s.how)
	}
	m.measure(s, "follower isolated", true)
	s.links.mend()
}

func (m *resumption) hang(s *scene) {
	m.prepare(s)
	if err := s.disks[s.leader].hang(); err != nil {
		s.skipped = err.Error()
		return
	}
	m.measure(s, "hanging disk", true)
	s.disks[s.leader].resume()
}

func (m *resumption) pause(s *scene) {
	m.prepare(s)
	s.signal(syscall.SIGSTOP, s.leader)
	m.measure(s, "SIGSTOP", false)
	s.signal(syscall.SIGCONT, s.leader)
}

// measure waits until all clients have resumed after a fault that has just begun. With promised, those
// with default settings must do that within their limit.
func (m *resumption) measure(s *scene, fault string, promised bool) {
	begin, from, took := time.Now(), s.history.now(), map[string]time.Duration{}
	since := begin.Add(100 * time.Millisecond) // what was in flight may still succeed at the failed leader
	for ; len(took) < len(m.clients) && time.Since(begin) < pauseMax && s.ctx.Err() == nil; s.sleep(50 * time.Millisecond) {
		if s.outage == 0 && s.history.wroteSince(from+since.Sub(begin)) {
			s.outage = time.Since(begin)
		}
		waiting := m.waitingSince(since)
		for _, client := range m.clients {
			if _, known := took[client]; !known && !slices.Contains(waiting, client) {
				took[client] = time.Since(begin)
				s.note("  %s has resumed after %s", client, seconds(took[client]))
			}
		}
	}
	for _, client := range m.clients {
		d, resumed := took[client]
		if !resumed {
			d = never
		}
		m.longest[[2]string{client, fault}] = max(d, m.longest[[2]string{client, fault}])
		if limit, applies := limitOf(client); promised && applies && d > limit {
			m.late = append(m.late, fmt.Sprintf("%s, %s: %s, want at most %v", client, fault, seconds(d), limit))
		}
	}
	if now := time.Now(); promised && len(took) == len(m.clients) {
		s.await("further progress of all clients during the fault", func() bool { return len(m.waitingSince(now)) == 0 })
	}
}

func seconds(d time.Duration) string {
	if d == never {
		return fmt.Sprintf("over %.0f s", pauseMax.Seconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// table returns the longest time of each client and fault.
func (m *resumption) table(deck []fault) string {
	var text strings.Builder
	fmt.Fprintf(&text, "\n%-36s %8s", "longest time until it resumed", "limit")
	for _, f := range deck {
		fmt.Fprintf(&text, " %18s", f.name)
	}
	for _, client := range m.clients {
		limit := "-"
		if d, applies := limitOf(client); applies {
			limit = seconds(d)
		}
		fmt.Fprintf(&text, "\n%-36s %8s", client, limit)
		for _, f := range deck {
			cell := "not measured"
			if d, measured := m.longest[[2]string{client, f.name}]; measured {
				cell = seconds(d)
			}
			fmt.Fprintf(&text, " %18s", cell)
		}
	}
	text.WriteString("\nThe limit does not apply to SIGSTOP. Short timeouts are:\n")
	for _, library := range slices.Sorted(maps.Keys(shortSettings)) {
		fmt.Fprintf(&text, "  %s: %s\n", library, strings.Join(shortSettings[library], " "))
	}
	return text.String() + "  franz-go: see shortOptions\n\n"
}
