package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

// Failover lets the stopped standby in a directory take over after its main site is lost. Open it afterwards with the same
// options. It is then the only voter of a new cluster, and the old nodes stop for good once they reach it.
//
// The new cluster has one instant of the old one, with whole transactions. It has at least all that was acknowledged
// before the returned time, which is zero if it is unknown. Ongoing transactions are aborted, and their producers are fenced.
//
// Failover asks the other members for two seconds, with the TLS or Plaintext of the options. It refuses if a voter runs,
// or a standby that has more. It cannot distinguish a lost site from a cut link, so keep the clients from the old site
// first. If it is interrupted, call it again.
//
// Errors: ErrRefused, ErrDamaged, that of ctx, those of oncelog.Open.
func Failover(ctx context.Context, dir string, o Options) (until time.Time, err error) {
	dialer, err := transport.NewDialer(transport.Security{TLS: o.TLS, Plaintext: o.Plaintext})
	if err != nil {
		return until, fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	result, err := node.Failover(ctx, dir, node.FailoverOptions{Store: o.Store, Dialer: dialer})
	return result.Until, err
}
