package databases

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lib/pq"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/txn/sqltx"
)

// childVariable makes the test program a child of a kill test. Its value is a service as JSON.
const childVariable = "DATABASES_CHILD"

const childWriters = 8

// service places orders until it is killed. It prints a line for each of these events:
//
//	opened N      sqltx.Open has resolved N prepared transactions
//	committed ID  Transact has returned nil
//	failed ID     Transact has returned an error with a known outcome
//	unknown ID    Transact has returned ErrOutcomeUnknown
//	stopped       the Producer has stopped, and all its writers have returned
type service struct {
	Driver, Source string
	Dir            string
	Node           int32
	Peers          map[int32]string // empty: a single store
	Unfenced       bool
}

// removeFence activates the seeded bug. It is set in builds with the tag plant.
var removeFence func()

func runChild(settings string) error {
	var s service
	if err := json.Unmarshal([]byte(settings), &s); err != nil {
		return err
	}
	if s.Unfenced {
		removeFence()
	}
	db, err := s.connect()
	if err != nil {
		return err
	}
	db.SetMaxIdleConns(childWriters)
	if s.Driver == "sqlite3" {
		db.SetMaxOpenConns(1)
	}
	return s.run(context.Background(), os.NewFile(3, "listener"), func(ctx context.Context, store *oncelog.Store) error {
		for ctx.Err() == nil {
			if err := placeOrders(ctx, store, db); errors.Is(err, oncelog.ErrDiverged) {
				return err
			} else if err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	})
}

func (s service) connect() (*sql.DB, error) {
	if s.Driver != "postgres" {
		return sql.Open(s.Driver, s.Source)
	}
	connector, err := pq.NewConnector(s.Source)
	if err != nil {
		return nil, err
	}
	connector.Dialer(slowDialer{})
	return sql.OpenDB(connector), nil
}

// slowDialer makes the process wait before each message. A pause then often begins between Prepare
// and the next statement, where only the fence stops the transaction.
type slowDialer struct{}

func (d slowDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, 0)
}

func (slowDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return slowConn{conn}, nil
}

type slowConn struct{ net.Conn }

func (c slowConn) Write(message []byte) (int, error) {
	time.Sleep(mathrand.N(10 * time.Millisecond))
	return c.Conn.Write(message)
}

// run calls f with the single store, or whenever the node leads.
func (s service) run(ctx context.Context, listener *os.File, f func(context.Context, *oncelog.Store) error) error {
	if len(s.Peers) == 0 {
		store, err := oncelog.Open(s.Dir, oncelog.Options{})
		if err != nil {
			return err
		}
		return errors.Join(f(ctx, store), store.Close(context.Background()))
	}
	l, err := net.FileListener(listener)
	if err != nil {
		return err
	}
	node, err := cluster.Open(s.Dir, cluster.Options{Node: s.Node, Peers: s.Peers, Listener: l})
	if err != nil {
		return err
	}
	return errors.Join(node.Lead(ctx, f), node.Close(context.Background()))
}

func openShop(ctx context.Context, store *oncelog.Store, db *sql.DB, concurrency int) (*sqltx.Producer, error) {
	if err := createTopic(ctx, store); err != nil {
		return nil, err
	}
	return sqltx.Open(ctx, store, db, sqltx.Options{TransactionalID: "shop", Concurrency: concurrency})
}

// placeOrders writes until the Producer stops. Its transactions ignore the end of the term, as the
// requests of a careless service would, so that only the fence stops a former leader.
func placeOrders(ctx context.Context, store *oncelog.Store, db *sql.DB) error {
	prepared := countPrepared(store)
	p, err := openShop(ctx, store, db, childWriters-os.Getpid()%3)
	if err != nil {
		return err
	}
	fmt.Println("opened", prepared)
	defer fmt.Println("stopped")
	reasons := make([]error, childWriters)
	var writers sync.WaitGroup
	for i := range reasons {
		writers.Go(func() {
			for ctx.Err() == nil && !errors.Is(reasons[i], sqltx.ErrStopped) {
				reasons[i] = placeOrder(context.WithoutCancel(ctx), p)
			}
		})
	}
	writers.Wait()
	return errors.Join(append(reasons, p.Close(ctx))...)
}

func placeOrder(ctx context.Context, p *sqltx.Producer) error {
	item := rand.Text()
	err := p.Transact(ctx, orderThen(item, func(context.Context, *sql.Tx, *oncelog.Txn) error {
		if strings.HasPrefix(item, "A") {
			return errors.New("out of stock")
		}
		return nil
	}))
	switch {
	case err == nil:
		fmt.Println("committed", item)
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		fmt.Println("unknown", item)
	default:
		fmt.Println("failed", item)
		time.Sleep(5 * time.Millisecond)
	}
	return err
}
