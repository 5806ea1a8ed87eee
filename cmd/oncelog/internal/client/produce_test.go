package client

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCommitAttempts_Refused(t *testing.T) {
	for _, c := range []struct {
		name     string
		requests int
		err      error
		want     bool
	}{
		{"not sent", 0, kerr.OperationNotAttempted, true},
		{"fenced", 1, kerr.ProducerFenced, true},
		{"fenced after a lost response", 2, kerr.ProducerFenced, false},
		{"no response", 1, io.EOF, false},
		{"coordinator failed", 1, kerr.CoordinatorNotAvailable, false},
		{"unknown error", 1, kerr.UnknownServerError, false},
	} {
		var attempts commitAttempts
		var hook kgo.HookBrokerWrite = &attempts
		hook.OnBrokerWrite(kgo.BrokerMetadata{}, kmsg.Produce.Int16(), 1, 0, 0, nil)
		for range c.requests {
			hook.OnBrokerWrite(kgo.BrokerMetadata{}, kmsg.EndTxn.Int16(), 1, 0, 0, nil)
		}
		if got := attempts.refused(c.err); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
