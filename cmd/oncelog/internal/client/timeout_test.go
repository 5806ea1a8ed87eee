package client

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
)

func TestAwaitAnswer_RepeatsOnlyAfterSilence(t *testing.T) {
	silent := &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for name, c := range map[string]struct {
		err   error
		takes time.Duration
		want  int // attempts
	}{
		"silent":                  {silent, 22 * time.Second, 6},
		"silent in TLS":           {context.DeadlineExceeded, 22 * time.Second, 6},
		"refused":                 {refused, time.Millisecond, 1},
		"one silent, one refused": {refused, 22 * time.Second, 6},
		"a late answer":           {kerr.SaslAuthenticationFailed, 22 * time.Second, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			attempts := 0
			err := awaitAnswer(ctx, func(context.Context) error {
				attempts++
				time.Sleep(c.takes)
				return c.err
			})
			if err != c.err || attempts != c.want {
				t.Errorf("%s: %v after %d attempts, want %d", name, err, attempts, c.want)
			}
		})
	}
}

// TestClient_LaterRequestsWaitForTheTimeout checks the limits that apply after the first answer. The client does not connect.
func TestClient_LaterRequestsWaitForTheTimeout(t *testing.T) {
	for _, timeout := range []time.Duration{31 * time.Second, 2 * time.Minute, 24 * time.Hour} {
		f := &Flags{servers: "127.0.0.1:1", Timeout: timeout}
		c, err := f.Client()
		if err != nil {
			t.Fatal(err)
		}
		total := c.OptValue(kgo.RetryTimeout).(time.Duration)
		attempts := time.Duration(c.OptValue(kgo.RequestRetries).(int64)) * c.OptValue(kgo.RequestTimeoutOverhead).(time.Duration)
		if min(total, attempts) < timeout {
			t.Errorf("with --timeout %v, a request ends after %v, or after attempts of %v", timeout, total, attempts)
		}
		c.Close()
	}
}

// One address can lead to a cluster, in which a silent node must not take a third of the timeout.
func TestConnect_AttemptsStayShortInCluster(t *testing.T) {
	for brokers, want := range map[int]time.Duration{1: time.Minute, 3: 10 * time.Second} {
		b := brokertest.StartWith(t, "", broker.Options{VirtualBrokers: brokers})
		f := &Flags{servers: b.Addr(), Timeout: 3 * time.Minute}
		c, err := f.Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got := c.OptValue(kgo.RequestTimeoutOverhead); got != want {
			t.Errorf("with %d brokers, an attempt takes %v, want %v", brokers, got, want)
		}
		c.Close()
	}
}

func TestLookupErr_WaitsOnlyForListedPartitions(t *testing.T) {
	d := kadm.TopicDetail{Err: kerr.LeaderNotAvailable}
	if lookupErr(d) == nil {
		t.Error("a topic without partitions counts as described")
	}
	d.Partitions = kadm.PartitionDetails{0: {Leader: -1}}
	if err := lookupErr(d); err != nil {
		t.Errorf("a node without a leader ends the command with %v", err)
	}
}
