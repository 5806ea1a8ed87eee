package client

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// leaveGrace is how long a member tries to leave its group if a broker cannot be reached.
const leaveGrace = 3 * time.Second

// Membership returns the options of a client that may join a group, and the function that closes that client. The client
// library would otherwise try to reach a stopped broker for a whole session, whatever --timeout says, and also after Ctrl-C.
func (f *Flags) Membership() (options []kgo.Opt, leave func(*kgo.Client)) {
	life, end := context.WithCancel(context.Background())
	giveUpIfUnreached := func() {
		for wait.Sleep(life, leaveGrace) == nil {
			if len(f.causes.unreached(leaveGrace)) > 0 {
				end()
			}
		}
	}
	// With short pauses, only the time may limit the attempts.
	options = []kgo.Opt{kgo.WithContext(life), kgo.RetryBackoffFn(growingPause), kgo.RequestRetries(math.MaxInt32)}
	return options, func(client *kgo.Client) {
		defer end()
		go giveUpIfUnreached()
		client.CloseAllowingRebalance()
	}
}

// growingPause returns the pause after some failures in a row. It grows to one second, as that of Java's client does. The
// library's own pauses grow to five seconds, so a member could miss its timeout although the broker has returned.
func growingPause(failures int) time.Duration {
	return time.Duration(min(max(failures, 1), 4)) * time.Second / 4
}
