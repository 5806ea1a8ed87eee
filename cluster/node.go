package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/textfile"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

// Options configures a Node. Node and Peers are needed.
type Options struct {
	Node int32 // the number of this node, 0 or more
	// Peers has host:port of all nodes by their numbers, including this one, which listens there.
	// Once the cluster has formed, the list is only used to find the other nodes.
	Peers map[int32]string
	// TLS protects the connections between nodes; see SharedKey. It needs this node's certificate,
	// and RootCAs. Without ServerName each node's certificate is for the host in its address.
	// nil: only loopback addresses are accepted.
	TLS *tls.Config
	// Store has the options of the store. DurabilityOS, Direct, ReadOnly, Manual and MetadataDir are
	// refused. Its Logger also gets what happens in the cluster.
	Store oncelog.Options
	// URL is where this node's program serves HTTP, such as https://a.example:8443. The node publishes
	// it to all nodes as MemberStatus.URL; see Forwarder. It may have a path, but no user, query or fragment.
	URL string

	Plaintext          bool         // accept all addresses without TLS: every program that reaches them can read and change the store
	Listener           net.Listener // to use instead of listening at the node's address; the node closes it, also if Open fails
	CopyBytesPerSecond int64        // of the copies that this node sends, on top of the current writes; 0: 100 MiB
	FreeBytesMin       int64        // records are refused while the leader's disk or those of a majority have less; 0: 512 MiB
	BufferBytes        int64        // about the most memory for entries that are being replicated, 16 to 128 MiB; 0: 128 MiB
}

// NewKey returns a private key with its certificate, as PEM. It is the secret of one cluster.
func NewKey() ([]byte, error) { return transport.NewKey() }

// SharedKey returns Options.TLS for nodes that all have the same text from NewKey. Further
// certificates in the text are trusted too, so that the nodes can change to a new key one by one.
func SharedKey(pem []byte) (*tls.Config, error) { return transport.SharedKey(textfile.PEM(pem)) }

// Errors of a Node. Its stores return oncelog.ErrNotLeader for writes that were not made, and
// oncelog.ErrOutcomeUnknown for those that waited while the node lost its leadership.
var (
	ErrNoLeader      = node.ErrNoLeader      // no majority has a leader; try again
	ErrUnreachable   = node.ErrUnreachable   // the leader did not answer; the change may have been made
	ErrClosed        = node.ErrClosed        // the node is closed, or has stopped by itself
	ErrRefused       = node.ErrRefused       // a change was not made; the text says why
	ErrUnknownNode   = node.ErrUnknownNode   // the cluster has no node with that number
	ErrDuplicateNode = node.ErrDuplicateNode // another node has that number or address
	ErrMisconfigured = node.ErrMisconfigured // the number, list or directory does not fit the other nodes
	ErrRemoved       = node.ErrRemoved       // this node was removed from its cluster, or a standby has taken over from that
	ErrDamaged       = node.ErrDamaged       // Failover has found damage; repair the directory, and call it again
)

// Node is one node of a cluster. All methods are safe for concurrent use.
type Node member.Member

func (n *Node) member() *member.Member { return (*member.Member)(n) }
func (n *Node) node() *node.Node       { return n.member().Node() }

// Open opens the directory of a node, and creates it if it is missing. It does not wait for the
// other nodes. A conflict with their options stops the node later; see Done.
//
// Errors: oncelog.ErrInvalidOptions, ErrMisconfigured, those of oncelog.Open and of the network.
func Open(dir string, o Options) (*Node, error) {
	m, err := member.Open(dir, member.Options(o), member.Guest{})
	return (*Node)(m), err
}

// Lead calls f each time this node becomes the leader. Store and context end with the term; f must
// return then, and does not close the store. A leader may be replaced before it notices, so two
// nodes can be in f for a moment. The former one can store nothing, and its tables return
// oncelog.ErrNotLeader. Its readers may lack the newest records, and its refusals, such as oncelog.ErrFenced,
// may be outdated: call Confirm before acting on them outside the store.
//
// Lead returns what f returns, unless the term has ended; an error only after a majority has
// confirmed the term. It also returns when ctx ends, with its error, and when the node stops, with Err.
func (n *Node) Lead(ctx context.Context, f func(context.Context, *oncelog.Store) error) error {
	return n.run(ctx, true, f)
}

// Follow is like Lead, but calls f each time this node becomes a follower. The store is read-only,
// and receives the leader's acknowledged writes after a short delay; see Confirm.
func (n *Node) Follow(ctx context.Context, f func(context.Context, *oncelog.Store) error) error {
	return n.run(ctx, false, f)
}

// run calls f once for each role that leads, or for each that does not.
func (n *Node) run(ctx context.Context, leads bool, f func(context.Context, *oncelog.Store) error) error {
	for last := (*node.Role)(nil); ctx.Err() == nil; {
		changed := n.node().Changed()
		if r := n.node().Role(); r != nil && r != last && r.Leads == leads && r.Context.Err() == nil {
			last = r
			err := within(ctx, r, f)
			if leads && err != nil && n.isDeposed(ctx, r, err) {
				continue
			}
			if r.Context.Err() == nil {
				return err
			}
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-n.Done():
			return n.Err()
		}
	}
	return ctx.Err()
}

// isDeposed reports whether an error of a leader is, or may be, that of a replaced one. It waits
// until a majority has confirmed the lead, or the role has ended.
func (n *Node) isDeposed(ctx context.Context, r *node.Role, err error) bool {
	if errors.Is(err, oncelog.ErrNotLeader) {
		return true
	}
	for r.Context.Err() == nil && errors.Is(n.Confirm(ctx), ErrNoLeader) {
	}
	return r.Context.Err() != nil
}

// within calls f with a context that also ends with the role.
func within(ctx context.Context, r *node.Role, f func(context.Context, *oncelog.Store) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Context, cancel)()
	return f(ctx, r.Store)
}

// Confirm returns once this node has all that was acknowledged before the call. A read that follows
// is up to date, if the context of Lead or Follow has not ended meanwhile. It takes one round trip,
// which concurrent calls share.
//
// Errors: ErrNoLeader, ErrClosed, that of ctx.
func (n *Node) Confirm(ctx context.Context) error { return n.node().Confirm(ctx) }

// Add adds a node to the cluster, or changes the address of a member, which keeps its role. Start that node afterwards:
// it copies the store, and votes when it has caught up. Like the other changes, Add can be called on any node.
//
// Errors: ErrRefused, ErrDuplicateNode, ErrNoLeader, ErrUnreachable, ErrClosed, that of ctx.
func (n *Node) Add(ctx context.Context, number int32, address string) error {
	return n.member().Add(ctx, number, address, false)
}

// AddStandby is Add for a standby: a node at a second site that gets all committed records, but never votes or leads,
// and for which nothing waits. Follow reads from it, and Failover lets it take over. It needs feature level 5.
//
// Errors: those of Add.
func (n *Node) AddStandby(ctx context.Context, number int32, address string) error {
	return n.member().Add(ctx, number, address, true)
}

// SetStandby makes a node a standby, unless it leads or the rest would have no majority in sync. With false, it gives a
// standby that is current a vote, and returns when that node is in sync. Together with Transfer, it moves a cluster to
// another site without loss.
//
// Errors: those of Remove.
func (n *Node) SetStandby(ctx context.Context, number int32, standby bool) error {
	if err := n.node().SetStandby(ctx, number, standby); err != nil || standby {
		return err
	}
	return n.node().AwaitVote(ctx, number)
}

// Remove takes a node out of the cluster, unless the rest would have no majority in sync. If that
// node runs, it stops with ErrRemoved.
//
// Errors: ErrUnknownNode, and those of Add.
func (n *Node) Remove(ctx context.Context, number int32) error { return n.node().Remove(ctx, number) }

// Transfer makes a node that is in sync the leader. Errors: those of Remove.
func (n *Node) Transfer(ctx context.Context, number int32) error {
	return n.node().Transfer(ctx, number)
}

// Upgrade raises the feature level to the highest that all nodes support, and returns it.
// Releases that do not support that level cannot join afterwards. Errors: those of Add.
func (n *Node) Upgrade(ctx context.Context) (level int, err error) { return n.node().Upgrade(ctx) }

// Done returns a channel that is closed when the node has stopped, by Close or by itself.
func (n *Node) Done() <-chan struct{} { return n.node().Done() }

// Err returns nil until Done is closed. Then it returns ErrClosed, or why the node has stopped by
// itself: ErrMisconfigured, ErrRemoved, an error of the disk. Close is needed in any case.
func (n *Node) Err() error {
	select {
	case <-n.Done():
	default:
		return nil
	}
	if err := n.node().Err(); err != nil {
		return err
	}
	return ErrClosed
}

// Close transfers the leadership if this node is the leader, and closes the store. It has half a second after ctx is
// cancelled, and at least as long with a deadline. If that is not enough, the directory is left as after a crash.
func (n *Node) Close(ctx context.Context) error { return n.member().Close(ctx) }
