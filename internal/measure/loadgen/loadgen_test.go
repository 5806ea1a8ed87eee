package loadgen

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/brokertest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func clientOf(t *testing.T, address string, more ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(more, kgo.SeedBrokers(address))...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// TestConn_Counts compares what is produced and consumed with the size of the batches.
func TestConn_Counts(t *testing.T) {
	b := brokertest.Start(t)
	client := clientOf(t, b.Addr())
	must(t, CreateTopic(t.Context(), client, "load", 2, 0))
	records, err := EventBatch(batch.CodecNone, 3, 100)
	must(t, err)
	c, err := DialAs(t.Context(), client, b.Addr(), time.Minute)
	must(t, err)
	defer c.Close()
	check := func(what string, wantRequests int64) {
		if requests, n, size := c.Tally.Totals(); requests != wantRequests || n != 21 || size != 7*int64(len(records)) {
			t.Errorf("%s %d records and %d bytes in %d requests, want 7 batches of 3 records and %d bytes", what, n, size, requests, len(records))
		}
	}
	c.Tally = NewTally()
	_, err = c.Produce("load", 1, records, 7, time.Now().Add(time.Hour))
	must(t, err)
	check("produced", 7)
	c.Tally = NewTally()
	_, err = c.Consume("load", []int64{0, 21})
	must(t, err)
	check("consumed", 1)
}

// TestConn_Until checks that Consume does not read a long topic to its end after the round is over.
func TestConn_Until(t *testing.T) {
	b := brokertest.Start(t, "load")
	records, err := EventBatch(batch.CodecNone, 1, 600<<10) // A fetch has room for one.
	must(t, err)
	c, err := DialAs(t.Context(), clientOf(t, b.Addr()), b.Addr(), time.Minute)
	must(t, err)
	defer c.Close()
	_, err = c.Produce("load", 0, records, 2, time.Now().Add(time.Hour))
	must(t, err)
	c.Until = time.Now()
	if size, err := c.Consume("load", []int64{2}); err != nil || size != int64(len(records)) {
		t.Errorf("read %d bytes, %v, want one batch of %d", size, err, len(records))
	}
}

func TestConn_SilentBroker(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	address := silent.Addr().String()
	c, err := DialAs(t.Context(), clientOf(t, address), address, time.Millisecond)
	must(t, err)
	defer c.Close()
	if _, err := c.Consume("load", []int64{1}); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("error %v, want a timeout", err)
	}
}

func TestAbort(t *testing.T) {
	b := brokertest.Start(t, "load")
	producer := clientOf(t, b.Addr(), kgo.TransactionalID("id"), kgo.DefaultProduceTopic("load"), kgo.TransactionTimeout(10*time.Minute))
	must(t, errors.Join(producer.BeginTransaction(), produceAll(t.Context(), producer, nil)))
	before := b.Store().Transactions().Metrics().Ongoing
	must(t, Abort(t.Context(), clientOf(t, b.Addr()), "id"))
	if after := b.Store().Transactions().Metrics().Ongoing; before != 1 || after != 0 {
		t.Errorf("%d transactions were ongoing before, and %d after", before, after)
	}
}
