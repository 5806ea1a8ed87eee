package broker

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/basics/units"
)

// Options configures a Broker. A field that is left at zero takes its default, and the zero value
// is a broker for tests.
type Options struct {
	// Listen, Listener and Advertise configure a single listener without encryption or passwords.
	// They correspond to the fields Address, Open and Advertise of type Listener. By default the
	// broker listens on a free port of 127.0.0.1.
	Listen    string
	Listener  net.Listener
	Advertise string
	// Listeners replaces these three fields. Use it for several addresses, encryption or passwords.
	Listeners []Listener

	// Users maps user names to passwords, for example for the first administrator. Further users
	// are created with Kafka's tools, and their passwords are stored as hashes.
	Users map[string]string
	// LoginMax is the time after which clients must authenticate again, which they do automatically.
	// It ends the access of a deleted user or an old password. By default there is no limit.
	LoginMax time.Duration
	// Access configures ACLs.
	Access AccessOptions

	// Store configures the store that Start opens. Its OffsetsRetention is 7 days by default, as in Kafka.
	Store oncelog.Options
	// LogLevel is the level variable of the handler of Store.Logger. If it is set, clients can change
	// it as the level of the logger "root", and the broker stores their change.
	LogLevel *slog.LevelVar

	// Cluster makes the broker a node of a cluster, with Cluster.Node as its id. Leave Cluster.Store
	// empty. All nodes should have the same options, and listeners with the same security settings.
	// If Cluster is nil, the broker runs alone.
	Cluster *cluster.Options
	// Rack is the broker's rack. In a cluster, consumers with the same rack read from this node.
	Rack string

	// AutoCreateTopics creates a topic that does not exist when a client asks for it.
	AutoCreateTopics bool
	// Partitions is the partition count for new topics that do not specify one. The default is 1.
	Partitions int
	// VirtualBrokers is the number of brokers that clients see, for programs that require several.
	// There is still only one copy of the data. The first broker has the listener's port, and the
	// others have the following ports, or free ports if that port is 0. The default is 1.
	VirtualBrokers int
	// AnyReplication accepts every replication factor, without adding copies of the data. If the
	// factor exceeds the number of brokers, a partition's replica list repeats brokers, up to a
	// length of 16.
	AnyReplication bool
	// Topics has the default topic configuration, by Kafka's names such as "retention.ms". It applies
	// to topics that do not set their own value. Kafka's defaults apply to the names that it lacks.
	// See oncelog.TopicDefaults.
	Topics map[string]string
	// Declared lists topics that the broker creates before it serves clients, at startup and whenever
	// the node becomes the leader of a cluster. A topic that exists is changed only if it would remove
	// records that its declaration keeps, as by oncelog.Store.EnsureTopic. If a topic cannot be created
	// or changed, the broker logs the error.
	Declared []DeclaredTopic
	// Timers lists the timers that the broker runs, in a cluster on the leader; see oncelog.Store.RunTimers. It creates a
	// missing input, and starts the timers again after an error. No client can give an input several partitions,
	// compaction or CreateTime. Unless an input has a retention.ms of its own, it keeps its records until the timers have
	// handled them. A client that may write an input can thereby write its destination.
	// Limits.StateBytes lowers the default of PendingMax. If Timers is nil, a broker refuses a store whose timers an
	// earlier broker has run. To turn those off, set it to an empty slice.
	Timers []oncelog.TimerOptions
	// KeepTopics refuses to delete topics, as delete.topic.enable=false does in Kafka.
	KeepTopics bool

	// NodeID is the broker's id. The default is the id of the Kafka node that wrote the directory,
	// or else 1.
	NodeID *int
	// TakeOver selects when the broker imports that Kafka node's configurations, ACLs, users and
	// quotas; see oncelog.KafkaOptions. Kafka's default retention removes records from the node's
	// topics only if NodeID is the node's id, or if Topics sets cleanup.policy or retention.ms. These
	// three fields replace Store.Kafka. In a cluster, only Topics enables the default retention, and
	// TakeOver and Store.MetadataDir must not be set.
	TakeOver oncelog.TakeOver

	// Groups, Shares and Quotas configure consumer groups, share groups and client quotas.
	Groups GroupOptions
	Shares ShareOptions
	Quotas QuotaOptions
	// Limits bounds the producers, offsets, transactional ids and partitions that clients can make the broker keep.
	Limits LimitOptions

	// RequestBytesMax is the largest size of a request. The broker closes a connection that announces
	// a larger one. The default is 100 MiB.
	RequestBytesMax int
	// MemoryMax limits the memory that the broker holds for clients: requests, their decompressed
	// records, responses, and the members of groups. At the limit, requests wait, Fetch
	// responses become smaller, and clients that stall lose their connection. One request at a time
	// may exceed the limit. Fetches that wait for records, and their sessions, may take as much again.
	// The default is 512 MiB, or RequestBytesMax if that is larger.
	MemoryMax int
	// LargeRequestsAlone allows a MemoryMax below RequestBytesMax, which is otherwise refused. Requests
	// that are larger than MemoryMax are then served one at a time.
	LargeRequestsAlone bool
	// SocketBufferBytes is the size of the kernel's receive buffer and of its send buffer for each
	// connection. Linux doubles the value, and charges the buffers to a container's memory. If it is 0
	// or less, the kernel grows the buffers as needed, up to several megabytes.
	SocketBufferBytes int
	// ConnectionsMax limits the number of connections, and further clients are refused. The default is
	// half of the limit on open files, but at most 20,000 and what Limits.StateBytes allows.
	ConnectionsMax int
	// ConnectionsOfHostMax limits the number of connections from one IP address. By default there is
	// no limit.
	ConnectionsOfHostMax int
	// ConnectionsOfHosts overrides ConnectionsOfHostMax for each address in a network. Here, 0 refuses
	// all connections. If several networks contain an address, the smallest network applies.
	ConnectionsOfHosts map[netip.Prefix]int
	// IdleMax is the time after which a connection without requests is closed. The default is 10 minutes.
	IdleMax time.Duration
}

const virtualBrokersMax = 100

func (o Options) withDefaults() Options {
	if len(o.Listeners) == 0 {
		o.Listeners = []Listener{{Address: o.Listen, Open: o.Listener, Advertise: o.Advertise}}
	}
	o.Listeners = slices.Clone(o.Listeners)
	for i := range o.Listeners {
		o.Listeners[i].Address = cmp.Or(o.Listeners[i].Address, "127.0.0.1:0")
		o.Listeners[i].LoginMax = cmp.Or(o.Listeners[i].LoginMax, o.LoginMax)
	}
	if o.Cluster != nil && o.NodeID == nil {
		o.NodeID = new(int(o.Cluster.Node))
	}
	o.Store.Kafka = o.kafka()
	o.Partitions = cmp.Or(o.Partitions, 1)
	o.VirtualBrokers = cmp.Or(o.VirtualBrokers, 1)
	o.RequestBytesMax = cmp.Or(o.RequestBytesMax, 100<<20)
	o.MemoryMax = cmp.Or(o.MemoryMax, max(512<<20, o.RequestBytesMax))
	o.Shares = o.Shares.withDefaults()
	o.IdleMax = cmp.Or(o.IdleMax, 10*time.Minute)
	return o
}

// Validate returns an oncelog.ErrInvalidOptions if a broker cannot work with the options. It does
// not check Store. Start and New call it.
func (o Options) Validate() error {
	if err := units.Check(o); err != nil {
		return fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	o = o.withDefaults()
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{oncelog.ErrInvalidOptions}, args...)...)
	}
	switch {
	case o.Partitions < 1:
		return bad("Partitions is %d, want 1 or more", o.Partitions)
	case o.VirtualBrokers < 1 || o.VirtualBrokers > virtualBrokersMax:
		return bad("VirtualBrokers is %d, want 1 to %d", o.VirtualBrokers, virtualBrokersMax)
	case o.RequestBytesMax < 1<<10:
		return bad("RequestBytesMax is %d, want 1024 or more", o.RequestBytesMax)
	case o.MemoryMax < o.RequestBytesMax && (!o.LargeRequestsAlone || o.MemoryMax < 0):
		return bad("MemoryMax is %d, want at least RequestBytesMax, %d", o.MemoryMax, o.RequestBytesMax)
	case o.ConnectionsMax < 0 || o.ConnectionsOfHostMax < 0:
		return bad("a limit of connections is negative")
	case o.LoginMax < 0:
		return bad("LoginMax is %v, want 0 (never) or more", o.LoginMax)
	case o.IdleMax < 0:
		return bad("IdleMax is %v, want 0 (10 min) or more", o.IdleMax)
	}
	if err := cmp.Or(o.checkCluster(), o.checkKafka(), o.checkDeclared(), o.checkTimers(), o.Quotas.validate()); err != nil {
		return err
	}
	for network, most := range o.ConnectionsOfHosts {
		if !network.IsValid() || most < 0 {
			return bad("ConnectionsOfHosts has %d for %v, want a network and 0 or more", most, network)
		}
	}
	for i := range o.Listeners {
		if err := o.Listeners[i].validate(); err != nil {
			return err
		}
	}
	return cmp.Or(o.Groups.validate(), o.Shares.validate(), o.Limits.validate())
}
