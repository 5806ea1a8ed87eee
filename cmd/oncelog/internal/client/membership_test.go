package client

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMembership_TriesEverySecondUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := make(chan time.Time, 1000)
		refuse := func(context.Context, string, string) (net.Conn, error) {
			attempts <- time.Now()
			return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		options, leave := new(Flags).Membership()
		member, err := kgo.NewClient(append(options, kgo.Dialer(refuse))...)
		if err != nil {
			t.Fatal(err)
		}
		defer leave(member)

		began := time.Now()
		if _, err := member.SeedBrokers()[0].RetriableRequest(t.Context(), kmsg.NewPtrMetadataRequest()); err == nil {
			t.Fatal("a request has succeeded without a connection")
		}
		last := began
		for range len(attempts) {
			at := <-attempts
			if pause := at.Sub(last); pause > time.Second {
				t.Errorf("after %v, the client pauses for %v", last.Sub(began), pause)
			}
			last = at
		}
		if tried := last.Sub(began); tried < defaultTimeout-time.Second {
			t.Errorf("the client gives up after %v, want %v", tried, defaultTimeout)
		}
	})
}
