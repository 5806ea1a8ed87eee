package releases

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

var oldCommand = flag.String("releases.old", "", "the command of release 0.3.0, which has no two-phase commit")

// old returns a command line of the old release. It is killed when the test ends.
func old(t *testing.T, args ...string) *exec.Cmd {
	if *oldCommand == "" {
		t.Skip("run make cluster-upgrade")
	}
	return exec.CommandContext(t.Context(), *oldCommand, args...)
}

// serveOld starts a broker of the old release. It returns its address, and a function that stops it.
func serveOld(t *testing.T, dir string, flags ...string) (address string, stop func()) {
	p := startOld(t, dir, flags...)
	return must(p.Ready()), func() { check(p.Stop(syscall.SIGTERM)) }
}

// startOld starts a broker of the old release, and does not wait for it.
func startOld(t *testing.T, dir string, flags ...string) *serveproc.Process {
	return serveproc.StartForTest(t, old(t, append([]string{"serve", "--data", dir, "--listen", "127.0.0.1:0"}, flags...)...))
}

// The topics of these tests have the names of the transactional ids that write to them.

func newTwoPhase(ctx context.Context, store *oncelog.Store, id string) (*oncelog.Producer, error) {
	return store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true})
}

// begin begins a transaction of a new topic, with one record that is in the log.
func begin(ctx context.Context, store *oncelog.Store, id string, timeout time.Duration) *oncelog.Txn {
	check(store.CreateTopic(ctx, id, oncelog.TopicConfig{Partitions: 1}))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true, TransactionTimeout: timeout}))
	check(producer.Resolve(ctx, ""))
	tx := must(producer.Begin(ctx))
	must(must(tx.Send(ctx, id, oncelog.Message{Value: []byte("order")})).Wait(ctx))
	return tx
}

// checkResolve checks the result of Resolve, and that the record is visible only if it succeeds.
func checkResolve(t *testing.T, store *oncelog.Store, id string, stored oncelog.PreparedID, want error) {
	t.Helper()
	producer := must(newTwoPhase(t.Context(), store, id))
	defer producer.Close(t.Context())
	if err := producer.Resolve(t.Context(), stored); !errors.Is(err, want) {
		t.Errorf("%s: Resolve returns %v, want %v", id, err, want)
	}
	if _, values := readCommitted(t.Context(), store, id); (len(values) == 1) != (want == nil) {
		t.Errorf("%s has the committed records %q", id, values)
	}
}

func readCommitted(ctx context.Context, store *oncelog.Store, topic string) (keys, values []string) {
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: topic, Isolation: oncelog.ReadCommitted}))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		check(err)
		keys, values = append(keys, string(record.Key)), append(values, string(record.Value))
	}
	return keys, values
}

// TestReleases_Prepared finds the quota that prepared.go.txt has set, and resolves the transactions that it
// has left, each with the id in the topic "database".
func TestReleases_Prepared(t *testing.T) {
	eachStore(t, "*-prepared-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx := t.Context()
		b := must(broker.Start(dir, broker.Options{Store: o, Listeners: []broker.Listener{{Address: "127.0.0.1:0"}}}))
		defer b.Close(ctx)
		client := must(kgo.NewClient(kgo.SeedBrokers(b.Addr())))
		defer client.Close()
		quotas := must(kadm.NewClient(client).DescribeClientQuotas(ctx, false, nil))
		if len(quotas) != 1 || len(quotas[0].Entity) != 1 || *quotas[0].Entity[0].Name != "alice" ||
			!slices.Equal(quotas[0].Values, kadm.ClientQuotaValues{{Key: "producer_byte_rate", Value: 1 << 20}}) {
			t.Errorf("the quotas are %v", quotas)
		}

		stored := map[string]oncelog.PreparedID{}
		keys, values := readCommitted(ctx, b.Store(), "database")
		for i, id := range keys {
			stored[id] = oncelog.PreparedID(values[i])
		}
		for id, want := range map[string][2]string{"committed": {"12", "12"}, "stored": {"1", "12"}, "taken-over": {"1", "12"}, "rolled-back": {"1", "1"}} {
			_, before := readCommitted(ctx, b.Store(), id)
			producer := must(newTwoPhase(ctx, b.Store(), id))
			check(errors.Join(producer.Resolve(ctx, stored[id]), producer.Close(ctx)))
			_, after := readCommitted(ctx, b.Store(), id)
			if got := [2]string{strings.Join(before, ""), strings.Join(after, "")}; got != want {
				t.Errorf("%s has %q before and after Resolve, want %q", id, got, want)
			}
		}
		if left := b.Store().Transactions().Metrics().Ongoing; left != 0 {
			t.Errorf("%d transactions are still ongoing", left)
		}
	})
}

// TestOld_PreparedTransaction lets the old release serve prepared transactions whose timeout has passed. It
// keeps them, except where a client or an operator ends one. Back in this release, Resolve commits the
// others, and reports those that were aborted.
func TestOld_PreparedTransaction(t *testing.T) {
	old(t)
	ctx, dir := t.Context(), t.TempDir()
	store := must(oncelog.Open(dir, oncelog.Options{Transactions: oncelog.TransactionOptions{Manual: true}})) // nothing times out here
	ids := map[string]oncelog.PreparedID{}
	for _, id := range []string{"kept", "taken-over", "initialized", "aborted"} {
		ids[id] = must(begin(ctx, store, id, time.Millisecond).Prepare(ctx))
	}
	check(must(newTwoPhase(ctx, store, "taken-over")).Close(ctx))
	begin(ctx, store, "unprepared", 100*time.Millisecond)
	check(store.Close(ctx))

	address, stop := serveOld(t, dir)
	client := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID("initialized")))
	defer client.Close()
	admin := kadm.NewClient(client)
	// ongoing returns the ids with an ongoing transaction, which hold back the readers of their topics.
	ongoing := func() (list []string) {
		stable := must(admin.ListCommittedOffsets(ctx))
		for _, d := range must(admin.DescribeTransactions(ctx)).Sorted() {
			if o, _ := stable.Lookup(d.TxnID, 0); d.State == "Ongoing" && o.Offset == 0 {
				list = append(list, d.TxnID)
			}
		}
		return list
	}
	await := func(want ...string) {
		limited, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		retry(limited, func() error {
			if got := ongoing(); !slices.Equal(got, want) {
				return fmt.Errorf("the ongoing transactions are %q, want %q", got, want)
			}
			return nil
		})
	}
	await("aborted", "initialized", "kept", "taken-over")
	_, _, err := client.ProducerID(ctx)
	check(err)
	await("aborted", "kept", "taken-over")
	stop()
	must(old(t, "txn", "abort", dir, "aborted").Output())

	store = must(oncelog.Open(dir, oncelog.Options{}))
	defer store.Close(ctx)
	for id, want := range map[string]error{"kept": nil, "taken-over": nil, "initialized": oncelog.ErrDiverged, "aborted": oncelog.ErrDiverged} {
		checkResolve(t, store, id, ids[id], want)
	}
}

// TestOld_MixedCluster upgrades three nodes of the old release one at a time. Two-phase commit is refused
// until the feature level is raised. From then on the old release refuses the directory of a node.
func TestOld_MixedCluster(t *testing.T) {
	old(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	root, peers, numbers := t.TempDir(), map[int32]string{}, []int32{1, 2, 3}
	var list []string
	for _, node := range numbers {
		peers[node] = must(port.Reserve(1))[0].String()
		list = append(list, fmt.Sprintf("%d=%s", node, peers[node]))
	}
	dirOf := func(node int32) string { return filepath.Join(root, fmt.Sprint("n", node)) }
	flagsOf := func(node int32) []string {
		return []string{"--node", fmt.Sprint(node), "--cluster", strings.Join(list, ",")}
	}
	stops, address := map[int32]func(){}, ""
	for _, node := range numbers {
		address, stops[node] = serveOld(t, dirOf(node), flagsOf(node)...)
	}
	must(old(t, "cluster", "status", "--wait", "--timeout", "1m", "--server", address).Output())

	nodes := map[int32]*cluster.Node{}
	for _, node := range numbers {
		stops[node]()
		n := must(cluster.Open(dirOf(node), cluster.Options{Node: node, Peers: peers}))
		defer n.Close(ctx)
		nodes[node] = n
		asLeader(ctx, n, node, func(store *oncelog.Store) { checkLevelRefused(ctx, t, store) })
		if node < 3 && upgrade(ctx, n) != 1 {
			t.Fatalf("the feature level rises while node 3 runs the old release")
		}
	}
	upgrade(ctx, nodes[3])
	var id oncelog.PreparedID
	asLeader(ctx, nodes[3], 3, func(store *oncelog.Store) { id = must(begin(ctx, store, "orders", time.Minute).Prepare(ctx)) })
	asLeader(ctx, nodes[1], 1, func(store *oncelog.Store) { checkResolve(t, store, "orders", id, nil) })

	check(nodes[1].Close(ctx))
	again := startOld(t, dirOf(1), flagsOf(1)...)
	defer time.AfterFunc(time.Minute, again.Kill).Stop()
	<-again.Ended()
	if state, out := again.Cmd.ProcessState, again.Output(); state.Success() || !strings.Contains(out, "written by a newer program") {
		t.Errorf("the old release does not refuse the upgraded node: %v\n%s", state, out)
	}
}

// upgrade raises the feature level as far as possible, and returns it.
func upgrade(ctx context.Context, n *cluster.Node) (level int) {
	retry(ctx, func() (err error) { // it is refused until all nodes have answered
		level, err = n.Upgrade(ctx)
		return err
	})
	return level
}

func checkLevelRefused(ctx context.Context, t *testing.T, store *oncelog.Store) {
	t.Helper()
	if _, err := newTwoPhase(ctx, store, "orders"); !errors.Is(err, oncelog.ErrFeatureLevel) {
		t.Errorf("NewProducer with TwoPhase returns %v, want ErrFeatureLevel", err)
	}
}
