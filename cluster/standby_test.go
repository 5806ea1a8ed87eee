package cluster_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// ownKeys returns a function that gives each host its own certificate from one authority.
func ownKeys() func(host string) *tls.Config {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	trusted := x509.NewCertPool()
	trusted.AddCert(must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, root, root, public, private)))))
	return func(host string) *tls.Config {
		own, key, _ := ed25519.GenerateKey(rand.Reader)
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: host}, NotAfter: root.NotAfter, IPAddresses: []net.IP{net.ParseIP(host)}}
		der := must(x509.CreateCertificate(rand.Reader, leaf, root, own, private))
		return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: trusted}
	}
}

// pair returns the options of a sole voter with a disk, and of its standby. Each has its own host and certificate.
func pair(t *testing.T, disk oncelog.FS) (voter, standby cluster.Options) {
	keyOf := ownKeys()
	place := func(node int32, host string, disk oncelog.FS) cluster.Options {
		listener, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Skipf("this system has no second loopback address: %v", err)
		}
		return cluster.Options{Node: node, Peers: map[int32]string{node: listener.Addr().String()}, Listener: listener, TLS: keyOf(host), Store: oncelog.Options{FS: disk}}
	}
	voter, standby = place(1, "127.0.0.11", disk), place(2, "127.0.0.12", oncelog.NewMemFS())
	standby.Peers[1] = voter.Peers[1]
	return voter, standby
}

// again returns the options for the next start of a node.
func again(o cluster.Options) cluster.Options {
	o.Listener = nil
	return o
}

func awaitStandby(t *testing.T, at *cluster.Node) {
	since := time.Now()
	until(t, "the standby has all that was acknowledged", func() bool {
		list := at.Status().Standbys
		return len(list) == 1 && list[0].Problem == "" && list[0].Lag < time.Since(since)
	})
}

// fillShop leaves a finished and an unfinished job, a row, a group's offset, a pending timer and an ongoing transaction.
func fillShop(ctx context.Context, store *oncelog.Store) error {
	queue := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "billing", Topic: "orders"}))
	defer queue.Close(ctx)
	check(store.CreateTopic(ctx, "stock", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	check(store.CreateTopic(ctx, "later", oncelog.TopicConfig{}))
	stock := must(store.OpenTable(ctx, "stock"))
	defer stock.Close()
	first := must(queue.Receive(ctx))
	check(store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.Send(ctx, "later", oncelog.Message{Value: []byte("reminder")}.At(time.Now().Add(2*time.Second), "first"))
		return errors.Join(err, tx.Accept(ctx, first), tx.Put(ctx, stock, []byte("apples"), []byte("9")),
			tx.SendOffsets(ctx, "audit", oncelog.OffsetOf(oncelog.TopicPartition{Topic: "orders"}, 1)))
	}))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "unfinished"}))
	ack := must(must(producer.Begin(ctx)).Send(ctx, "bills", oncelog.Message{Value: []byte("half")}))
	_, err := ack.Wait(ctx)
	return err
}

// checkShop checks that a successor goes on where fillShop has left off.
func checkShop(ctx context.Context, t *testing.T, store *oncelog.Store) error {
	queue := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "billing", Topic: "orders"}))
	defer queue.Close(ctx)
	table := must(store.OpenTable(ctx, "stock"))
	defer table.Close()
	job, row := must(queue.Receive(ctx)), must(table.Get(ctx, []byte("apples")))
	offset := must(store.Groups().Fetch(ctx, nil, "audit", []oncelog.TopicPartition{{Topic: "orders"}}, true))[0].Offset
	if string(job.Value) != "pears" || string(row) != "9" || offset != 1 {
		t.Errorf("the next job is %q, the row is %q, and the group is at %d", job.Value, row, offset)
	}
	timers, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- store.RunTimers(timers, oncelog.TimerOptions{Topic: "later", To: "bills"}) }()
	bills, err := read(ctx, store, "bills", 1)
	stop()
	if <-ended; !slices.Equal(bills, []string{"reminder"}) {
		t.Errorf("the bills are %q, want only that of the timer", bills)
	}
	return err
}

// TestFailover: a standby takes over with all kinds of state. It then refuses the certificate of the old voter, which
// learns from that refusal that it must stop.
func TestFailover(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	voterOptions, standbyOptions := pair(t, shop(ctx, "apples", "pears"))
	voter := open(t, voterOptions)
	check(voter.AddStandby(ctx, 2, standbyOptions.Peers[2]))
	if s := voter.Status(); s.Standbys[0].Lag != cluster.LagUnknown || s.Standbys[0].Problem == "" || len(s.Members) != 1 {
		t.Errorf("before the standby starts, the status is %+v", s)
	}
	standby := open(t, standbyOptions)
	check(voter.Lead(ctx, fillShop))
	filled := time.Now()
	awaitStandby(t, voter)
	check(standby.Follow(ctx, func(ctx context.Context, store *oncelog.Store) error {
		_, err := read(ctx, store, "orders", 2)
		return err
	}))
	check(standby.Close(ctx))
	if _, err := cluster.Failover(ctx, "data", standbyOptions); !errors.Is(err, cluster.ErrRefused) {
		t.Fatalf("beside a running voter, Failover returns %v", err)
	}

	check(voter.Close(ctx))
	if until := must(cluster.Failover(ctx, "data", standbyOptions)); until.Before(filled.Add(-time.Millisecond)) || until.After(time.Now()) {
		t.Errorf("the successor is complete until %v, and the last write was at %v", until, filled)
	}
	log := new(lines)
	standbyOptions.Store.Logger = slog.New(slog.NewTextHandler(log, nil))
	successor := open(t, again(standbyOptions))
	check(successor.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error { return checkShop(ctx, t, store) }))

	time.Sleep(3 * time.Second) // The successor stops trusting the old host after two seconds.
	old := open(t, again(voterOptions))
	err := old.Lead(ctx, func(context.Context, *oncelog.Store) error { return errors.New("the old voter leads") })
	if !errors.Is(err, cluster.ErrRemoved) || !log.has("is for the host of no node") {
		t.Errorf("the old voter ends with %v, or its certificate was not refused", err)
	}
}

// TestSetStandby moves a cluster of one voter to its standby.
func TestSetStandby(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	voterOptions, standbyOptions := pair(t, shop(ctx, "apples"))
	voter, standby := open(t, voterOptions), open(t, standbyOptions)
	check(voter.AddStandby(ctx, 2, standbyOptions.Peers[2]))
	awaitStandby(t, voter)
	check(standby.SetStandby(ctx, 2, false))
	check(voter.Transfer(ctx, 2))
	until(t, "both are in sync", func() bool { return standby.Status().Leader == 2 && standby.Status().AllInSync() })
	check(voter.SetStandby(ctx, 1, true))
	awaitStandby(t, standby)
	check(standby.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
		_, err := read(ctx, store, "orders", 1)
		return err
	}))
	if !voter.Status().IsStandby() || standby.Status().IsStandby() {
		t.Errorf("the roles have not changed: %+v", voter.Status())
	}
}
