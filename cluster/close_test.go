package cluster_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func TestClose_AppendsRecordsOfOpenProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { closeWithRecords(t, t.Context()) })
}

func TestClose_ContextEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		closeWithRecords(t, ended)
	})
}

// quietListener gets no connections. Unlike a socket, it does not stop the clock of package synctest.
type quietListener struct {
	closed chan struct{}
	once   sync.Once
}

func (l *quietListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (l *quietListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *quietListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// closeWithRecords closes a single node whose producer still holds a record.
func closeWithRecords(t *testing.T, closing context.Context) {
	l := &quietListener{closed: make(chan struct{})}
	o := cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l, Store: oncelog.Options{FS: shop(t.Context(), "first")}}
	node := open(t, o) // Its cleanup closes the node a second time.
	check(node.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
		p := must(store.NewProducer(ctx, oncelog.ProducerOptions{Linger: time.Hour}))
		_, err := p.Send(ctx, "orders", oncelog.Message{Value: []byte("last")})
		return err
	}))
	check(node.Close(closing))

	store := must(oncelog.Open("data", oncelog.Options{FS: o.Store.FS, ReadOnly: true}))
	defer store.Close(t.Context())
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders"}))
	defer reader.Close()
	if n := must(reader.Lag()); n != 2 {
		t.Errorf("%d of 2 records are stored", n)
	}
}
