package clusterchaos

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// TestSites kills the three voters of the main site under the transactions of two libraries, and fails over to the standby
// at the other site. That site then gets two more voters, the first one gets a standby, and so on. The clients keep running,
// and find the successor by their bootstrap address. The test ends with a planned move. It checks:
//
//   - A transaction is in all of its partitions or in none, once, and in order. No aborted one is there.
//   - A successor has each transaction that was acknowledged more than the reported lag before the loss.
//   - What an earlier successor has shown stays at its offsets.
//   - An old voter that returns stops, and names the reason.
//   - The planned move loses nothing.
func TestSites(t *testing.T) {
	s := newTwoSites(t, func(int) bool { return true })
	l := &siteLedger{twoSites: s, books: map[string]*book{"franz-go": newBook(), "java": newBook()}}
	s.links.line.latency.Store(int64(25 * time.Millisecond))
	l.serveBootstrap(1)
	for _, topic := range []string{"franz-go", "java", "first"} {
		s.order(1, "topic create %s --partitions %d", topic, bookWidth)
	}
	l.startClients()
	main, standby := 1, 1+nodesPerSite // the first nodes of their sites
	var slowest time.Duration
	for round := range *losses {
		s.add(main, standby, "--standby")
		s.awaitStandby(main)
		l.awaitCommits()
		time.Sleep(time.Second + rand.N(time.Second))
		took := l.loseSite(main, standby)
		t.Logf("loss %d: the first commit came %v after the start of the failover", round+1, took.Round(time.Millisecond))
		slowest = max(slowest, took)
		main, standby = standby, main
		s.add(main, main+1, "")
		s.add(main, main+2, "")
		s.settle(main)
	}
	moved := l.move(main, standby)

	text := fmt.Sprintf("== %s: %d losses of the site. The slowest failover had its first commit after %v. The planned move took %v.\n",
		t.Name(), *losses, slowest.Round(time.Millisecond), moved.Round(time.Millisecond))
	for _, topic := range slices.Sorted(maps.Keys(l.books)) {
		b := l.books[topic]
		text += fmt.Sprintf("%s: %d transactions are kept, and %d were given up within the lag.\n", topic, len(b.shown[0]), b.givenUp)
	}
	text += "Passed: nothing torn, doubled or moved; nothing lost beyond the lag or in the move; the old voters have retired.\n"
	t.Log(text)
	s.must(os.WriteFile(filepath.Join(*dir, "ledger"), []byte(text), 0o644))
}

// bookWidth is the number of partitions of each transaction.
const bookWidth = 4

// book has the acknowledgements of one client, and what its topic has shown.
type book struct {
	mu           sync.Mutex
	acknowledged map[int]time.Time // by the number of the transaction

	shown   [bookWidth][]record
	givenUp int
}

func newBook() *book { return &book{acknowledged: map[int]time.Time{}} }

func (b *book) acknowledge(number int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acknowledged[number] = time.Now()
}

func (b *book) snapshot() map[int]time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.acknowledged)
}

// siteLedger is the clients of TestSites.
type siteLedger struct {
	*twoSites
	books     map[string]*book // by topic
	bootstrap atomic.Int64     // the node to which that address leads
	stop      func()           // ends the clients
}

func bootstrapAddress() string { return siteAddress(portLibrary, 1) }

// serveBootstrap stands for the name that the operator moves to the successor.
func (l *siteLedger) serveBootstrap(node int) {
	l.bootstrap.Store(int64(node))
	listener, err := net.Listen("tcp", bootstrapAddress())
	l.must(err)
	l.Cleanup(func() { _ = listener.Close() })
	go func() { // ends with the listener
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			go func() { // ends with either connection
				defer in.Close()
				if out, err := net.Dial("tcp", siteAddress(portClients, int(l.bootstrap.Load()))); err == nil {
					go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
					_, _ = io.Copy(in, out)
				}
			}()
		}
	}()
}

func siteClient(server string, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, kgo.SeedBrokers(server), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	if err != nil {
		panic(err) // the options are wrong
	}
	return client
}

func (l *siteLedger) startClients() {
	ctx, cancel := context.WithCancel(l.Context())
	var clients sync.WaitGroup
	clients.Go(func() { l.bookWithFranz(ctx) })
	cmd := exec.Command(booker[0], slices.Concat(booker[1:], []string{bootstrapAddress(), "java", fmt.Sprint(bookWidth)})...)
	out, in := io.Pipe()
	cmd.Stdout = in
	java := serveproc.StartForTest(l.TB, cmd)
	clients.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if number, err := strconv.Atoi(lines.Text()); err == nil {
				l.books["java"].acknowledge(number)
			}
		}
	})
	l.stop = func() {
		cancel()
		java.Kill()
		_ = in.Close() // it cannot fail
		clients.Wait()
	}
	l.Cleanup(l.stop)
}

// bookWithFranz does what Book.java does.
func (l *siteLedger) bookWithFranz(ctx context.Context) {
	for number := 0; ctx.Err() == nil; {
		client := siteClient(bootstrapAddress(), kgo.TransactionalID("franz-go"), kgo.DefaultProduceTopic("franz-go"))
		stop := context.AfterFunc(ctx, client.Close)
		for err := error(nil); err == nil; number++ {
			if err = bookOnce(ctx, client, number); err == nil && number%5 != 4 {
				l.books["franz-go"].acknowledge(number)
			}
		}
		if stop() {
			client.Close()
		}
	}
}

func bookOnce(ctx context.Context, client *kgo.Client, number int) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	for index := range int32(bookWidth) { // The site may be lost between two of them.
		time.Sleep(2 * time.Millisecond)
		if err := client.ProduceSync(ctx, &kgo.Record{Partition: index, Value: []byte(strconv.Itoa(number))}).FirstErr(); err != nil {
			return err
		}
	}
	return client.EndTransaction(ctx, number%5 != 4)
}

// awaitCommits waits until each client has committed some more transactions.
func (l *siteLedger) awaitCommits() {
	for topic, b := range l.books {
		before := len(b.snapshot())
		l.await("the commits of "+topic, func() bool { return len(b.snapshot()) > before+5 })
	}
}

// loseSite kills the site of one node, and fails over to another. It returns the time from the command to the first commit.
func (l *siteLedger) loseSite(main, standby int) time.Duration {
	asked := time.Now()
	lag, known := l.lag(main + rand.N(nodesPerSite))
	if !known {
		l.Fatal("the lag is unknown")
	}
	for node := main; node < main+nodesPerSite; node++ {
		l.must(l.running[node].Cmd.Process.Kill())
	}
	l.must(l.running[standby].Stop([]syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[rand.N(2)]))
	began := time.Now()
	_, err := l.try("cluster failover %s --cluster-key %s --main-is-lost", l.data(standby), keyFile(l.dir))
	l.must(err)
	restarted := time.Now()
	l.start(standby)
	client := siteClient(siteAddress(portClients, standby), kgo.TransactionalID("first"), kgo.DefaultProduceTopic("first"))
	defer client.Close()
	l.await("a producer id", func() bool { _, _, err := client.ProducerID(l.Context()); return err == nil })
	l.must(bookOnce(l.Context(), client, 0))
	took := time.Since(began)

	l.bootstrap.Store(int64(standby))
	l.check(standby, asked.Add(-lag), restarted)
	old := l.start(main + rand.N(nodesPerSite))
	select {
	case <-old.Ended():
	case <-time.After(patience):
	}
	if old.Kill(); !strings.Contains(old.Output(), "has taken over") {
		l.Fatal("an old voter has not retired")
	}
	return took
}

// move moves the cluster over a round trip of 150 ms, and returns how long that took.
func (l *siteLedger) move(main, standby int) time.Duration {
	l.links.line.latency.Store(int64(75 * time.Millisecond))
	l.add(main, standby, "--standby")
	l.awaitStandby(main)
	l.awaitCommits()
	began := time.Now()
	l.order(main, "cluster role %d voter", standby)
	l.order(main, "cluster lead %d", standby)
	for node := main; node < main+nodesPerSite; node++ {
		l.settle(standby)
		l.order(standby, "cluster role %d standby", node)
	}
	took := time.Since(began)
	l.awaitCommits()
	l.check(standby, time.Time{}, time.Time{})
	return took
}

// check compares the books with what a node has. Only the transactions that were acknowledged between two times may be lost.
func (l *siteLedger) check(node int, from, to time.Time) {
	for topic, b := range l.books {
		acknowledged := b.snapshot()
		shown, stable := l.read(node, topic)
		has := map[int]bool{}
		for index, list := range shown {
			if len(list) < len(b.shown[index]) || !slices.Equal(list[:len(b.shown[index])], b.shown[index]) {
				l.Fatalf("%s/%d has changed what it had shown", topic, index)
			}
			last := -1
			for i, r := range list[:min(len(list), stable)] {
				number, _ := strconv.Atoi(r.Value)
				if number <= last || number%5 == 4 || r.Value != shown[0][i].Value {
					l.Fatalf("%s/%d has transaction %s after %d, where partition 0 has %s", topic, index, r.Value, last, shown[0][i].Value)
				}
				last, has[number] = number, true
			}
			b.shown[index] = list[:stable]
		}
		for number, at := range acknowledged {
			if has[number] {
				continue
			}
			if at.Before(from) || at.After(to) {
				l.Fatalf("%s lacks transaction %d, which was acknowledged %v before the lag", topic, number, from.Sub(at))
			}
			b.givenUp++
			b.mu.Lock()
			delete(b.acknowledged, number)
			b.mu.Unlock()
		}
	}
}

// read returns the committed records of a topic up to its present ends, and the length of the shortest partition. The
// others may have more of the newest transactions. A torn one shows at the next call, when later ones follow it.
func (l *siteLedger) read(node int, topic string) (shown [bookWidth][]record, stable int) {
	ctx, cancel := context.WithTimeout(l.Context(), patience)
	defer cancel()
	client := siteClient(siteAddress(portClients, node), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer client.Close()
	var ends kadm.ListedOffsets
	l.await("the ends of "+topic, func() bool {
		var err error
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, topic)
		return err == nil && ends.Error() == nil
	})
	var next [bookWidth]int64
	ends.Each(func(end kadm.ListedOffset) {
		for next[end.Partition] < end.Offset {
			fetches := client.PollFetches(ctx)
			l.must(fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) {
				if next[r.Partition] = r.Offset + 1; !r.Attrs.IsControl() {
					shown[r.Partition] = append(shown[r.Partition], record{r.Offset, string(r.Value)})
				}
			})
		}
	})
	shortest := slices.MinFunc(shown[:], func(a, b []record) int { return len(a) - len(b) })
	return shown, len(shortest)
}
