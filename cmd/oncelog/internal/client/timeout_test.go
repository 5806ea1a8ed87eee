package client

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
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
