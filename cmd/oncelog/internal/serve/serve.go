package serve

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/vfs"
)

// NewCommand returns the command serve.
func NewCommand() *cobra.Command {
	var line commandLine
	cmd := &cobra.Command{
		Use:     "serve {--data DIR | --memory}",
		Short:   "Run a broker for Kafka clients",
		Long:    serveHelp,
		Example: serveExamples,
		Args:    refuseArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := configure(&line, cmd.Flags(), os.Environ())
			if err != nil {
				return ui.UsageError(cmd, err)
			}
			s.findLimit(os.DirFS("/"), explicitGoLimit(os.Getenv("GOMEMLIMIT")))
			s.fit()
			s.checkVolumes(os.DirFS("/"))
			if err := s.inherit(firstSocket); err != nil {
				return &ui.ExitError{Code: ui.ExitFailed, Err: err}
			}
			ctx, stop := ui.Interruptible(cmd.Context())
			defer stop()
			return s.log.ended(s.run(ctx, cmd.OutOrStdout(), cmd.ErrOrStderr()), cmd.ErrOrStderr())
		},
	}
	line.addFlags(cmd.Flags())
	ui.CompleteChoices(cmd, "log-level", "debug", "info", "warn", "error")
	ui.CompleteChoices(cmd, "log-format", "text", "json")
	ui.CompleteChoices(cmd, "durability", "fsync", "os")
	return cmd
}

// refuseArguments names --config if the argument is a file, which is how Kafka gets its properties.
func refuseArguments(cmd *cobra.Command, args []string) error {
	for _, name := range args {
		info, err := os.Stat(name)
		if strings.HasSuffix(name, ".properties") || (err == nil && info.Mode().IsRegular()) {
			return ui.UsageError(cmd, fmt.Errorf("a file of properties needs a flag: write --config %s", text.ShellWord(name)))
		}
	}
	return ui.Usage(cobra.NoArgs)(cmd, args)
}

func (line *commandLine) addFlags(f *pflag.FlagSet) {
	f.StringVar(&line.config, "config", "", "file with Kafka's properties; flags and environment variables override it")
	f.String("data", "", "the log directory, which is created if it is missing")
	f.StringArrayVar(&line.listen, "listen", nil, "address and port, or PROTOCOL://address:port as in Kafka's listeners; port 0: a free one; may be repeated")
	f.String("advertise", "", "host or host:port that clients should use, if it differs from --listen")
	f.String("admin", "", "address for the status page, metrics (Prometheus), health and profiles; it has no authentication")
	f.Bool("memory", false, "keep the records in memory and write no file, for development")
	f.String("log-level", "info", "debug, info, warn or error")
	f.String("log-format", "text", "text or json")
	f.String("node", "", "`NUMBER` of this node in --cluster, and id of the broker")
	f.String("cluster", "", "all nodes with their node-to-node addresses: `1=HOST:PORT,2=...`; may be repeated")
	ui.JoinRepeated(f, "cluster")
	f.String("cluster-key", "", "`FILE` from 'oncelog cluster key'; without it nodes use loopback addresses only")
	f.String("tier", "", "bucket for old segments and restore points: `URL` s3://BUCKET/PREFIX or file:///PATH")
	new(bucketurl.Location).AddEndpointFlag(f)
	f.String("durability", oncelog.DurabilityFsync.String(), "what acknowledged records survive: fsync (power loss) or os (kill -9)")
	f.StringArrayVar(&line.topics, "topic", nil, "create this `TOPIC`, or raise its retention: NAME[:PARTITIONS][:CONFIG=VALUE]; may be repeated")
	f.Bool("create-topics", false, "create unknown topics on first use")
	f.Int("partitions", 1, "partition count for new topics that do not specify one")
	f.Int("virtual-brokers", 1, "brokers that clients see, each on the next port, for programs that need several; there is one copy of the data")
	f.Bool("any-replication", false, "accept every replication factor; there is one copy of the data")
	f.StringVar(&line.defaultConfig, "default-config", "", "file that is read without --config, if it exists")
	f.StringVar(&line.defaultData, "default-data", "", "the log directory if no flag or property names one")
	f.StringVar(&line.defaultListen, "default-listen", "localhost:9092", "the address if no flag or property names one")
	f.StringVar(&line.defaultAdmin, "default-admin", "", "the admin address if no flag or property names one")
}

// serving is one run of the command.
type serving struct {
	dir, admin    string
	nodeListen    string // where a node listens for the others; "": at its address in the list
	options       broker.Options
	tier          bucketurl.Location
	listenSource  settings.Source // of the listeners
	anySocket     bool            // no flag or property names an address, so a socket of systemd may have any
	controllers   []string        // names of listeners that are left out
	ignored       []string        // properties without an effect
	warnings      []string
	redacted      string // the properties without secrets
	memory        bool   // there is no directory
	isDefaultDir  bool   // dir is that of --default-data, because nothing names another
	volatile      string // what the data lies on, if that ends with the machine or container
	localProfiles bool
	limit         memoryLimit
	log           logging
	certificates  certificates
}

// stopMax is how long clients get to receive their last responses, and the store to close.
const stopMax = 30 * time.Second

// run serves until ctx ends.
func (s *serving) run(ctx context.Context, stdout, stderr io.Writer) error {
	logger := s.newLogger(stderr)
	defer s.limit.apply()()
	defer holdHeap(s.limit.heapFloor(runtime.GOMAXPROCS(0), os.Getenv("GOGC")))()
	defer outliveTerminal(logger)()
	defer s.certificates.watch(logger)()
	dir, place, err := s.place()
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	defer s.limit.spillTo(dir)()
	s.options.Store.Logger, s.options.Store.Transactions.Events = logger, logTransactions(logger)
	s.options.LogLevel = &s.log.level
	var recovered atomic.Int64 // partitions
	s.options.Store.Events = func(e oncelog.Event) {
		switch e.Kind {
		case oncelog.EventRecovered:
			recovered.Add(1)
		case oncelog.EventVolatile:
			s.volatile = e.File // before start returns
		}
	}
	admin, err := admin.Start(admin.Options{Address: s.admin, Logger: logger, LocalProfiles: s.localProfiles,
		Certificates: s.certificates.all, Configuration: s.redacted})
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: explainListen(err, "--admin or oncelog.admin.address")}
	}
	defer admin.Close()
	began := time.Now()
	b, err := s.start(ctx, dir)
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	address, guarded := s.reachedAt(b)
	admin.Serves(b, address, guarded)
	if n := recovered.Load(); n > 0 {
		logger.Warn("recovered after an unclean stop", "partitions", n)
	}
	s.limit.log(logger)
	logger.Info("started", "version", ui.Version(), "data", place, "listen", s.listening(b), "admin", s.admin)
	// systemd is notified before a node serves. Otherwise, starting the first node would block until all run.
	if err := notify("READY=1"); err != nil {
		logger.Warn(err.Error())
	}
	if s.awaitServing(ctx, b, stdout) {
		fmt.Fprintf(stdout, "oncelog serves %s on %s, ready in %v. Acknowledged records survive %s.\n",
			place, s.listening(b), time.Since(began).Round(time.Millisecond), s.survived())
	}
	stopCheck := s.checkTier(ctx, b, logger)
	stopped := awaitEnd(ctx, b, logger)
	stopCheck()
	logger.Info("stopping", "reason", cmp.Or(stopped, context.Cause(ctx)))
	admin.Stops()
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopMax)
	defer cancel()
	if err := b.Close(closing); err != nil && stopped == nil {
		stopped = fmt.Errorf("the next start recovers %s: %w", dir, err)
	}
	if stopped != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: stopped}
	}
	logger.Info("stopped")
	return nil
}

// place returns the directory for broker.Start, and its name for people.
func (s *serving) place() (dir, name string, err error) {
	if s.memory {
		return "", "from memory", nil
	}
	dir, err = filepath.Abs(s.dir)
	return dir, dir, err
}

// reachedAt returns where a command reaches the broker, and whether it needs TLS or a password there.
func (s *serving) reachedAt(b *broker.Broker) (address string, guarded bool) {
	if list := s.options.Listeners; len(list) > 0 {
		guarded = list[0].TLS != nil || len(list[0].SASL) > 0
	}
	return b.AdvertisedAddr(), guarded
}

func (s *serving) start(ctx context.Context, dir string) (*broker.Broker, error) {
	if err := s.connectTier(ctx, dir); err != nil {
		return nil, err
	}
	if err := s.listenForNodes(); err != nil {
		return nil, err
	}
	// "make cluster-chaos OVERLAP=1" sets the variable, so that flushes overlap on any disk. A release ignores it.
	if invariant.Enabled && !s.memory && os.Getenv("TEST_OVERLAP") == "1" {
		s.options.Store.FS = vfs.Tuned(vfs.Machine(), vfs.Tuning{Overlap: true})
	}
	setting := "--cluster or oncelog.cluster.listen" // A node opens its port after those for clients.
	for i := range s.options.Listeners {
		s.options.Listeners[i].Listen = func(network, address string) (net.Listener, error) {
			l, err := net.Listen(network, address)
			if err != nil {
				setting = "--listen or the property listeners"
			}
			return l, err
		}
	}
	b, err := broker.Start(dir, s.options)
	return b, explainListen(err, setting)
}

const (
	servingCheckInterval = 10 * time.Millisecond
	waitingLineDelay     = time.Second // a node that serves sooner prints only that it is ready
)

// awaitServing waits until the broker serves clients, and reports false if ctx ends or the node stops first.
// A node that has to wait prints the reason once. Its log has the later reasons.
func (s *serving) awaitServing(ctx context.Context, b *broker.Broker, stdout io.Writer) bool {
	tick, late := time.NewTicker(servingCheckInterval), time.After(waitingLineDelay)
	defer tick.Stop()
	for reason := b.Health(); reason != nil; reason = b.Health() { // only a node has a reason
		select {
		case <-ctx.Done():
			return false
		case <-b.Node().Done():
			return false
		case <-late:
			fmt.Fprintf(stdout, "oncelog listens on %s, and serves no clients yet: %v\n", s.listening(b), reason)
		case <-tick.C:
		}
	}
	return true
}

// awaitEnd returns when ctx ends, or with the reason when the node of a cluster stops by itself. Meanwhile
// it logs which other nodes go and come.
func awaitEnd(ctx context.Context, b *broker.Broker, logger *slog.Logger) error {
	node := b.Node()
	if node == nil {
		<-ctx.Done()
		return nil
	}
	tick, seen := time.NewTicker(time.Second), nodeLines{}
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-node.Done():
			return node.Err()
		case <-tick.C:
			seen.log(logger, node.Status().Members)
		}
	}
}

// survived returns what acknowledged records survive.
func (s *serving) survived() string {
	if s.memory {
		return "nothing: they end with the process"
	}
	if s.volatile != "" {
		return "kill -9, but the data on " + s.volatile + " ends with the machine or container"
	}
	if s.options.Store.Durability == oncelog.DurabilityOS {
		return "kill -9, not power loss"
	}
	if c := s.options.Cluster; c != nil {
		return fmt.Sprintf("power loss, and the loss of a minority of the nodes: this is node %d of a cluster", c.Node)
	}
	return "power loss"
}

// listening returns the addresses with their protection.
func (s *serving) listening(b *broker.Broker) string {
	list := b.Addrs()
	for i, l := range s.options.Listeners {
		var protection []string
		if l.TLS != nil {
			protection = append(protection, "TLS")
		}
		if len(passwordMechanisms(&l)) > 0 {
			protection = append(protection, "password")
		}
		if l.OAuth != nil {
			protection = append(protection, "token")
		}
		if len(protection) > 0 {
			list[i] += " (" + strings.Join(protection, ", ") + ")"
		}
	}
	return strings.Join(list, " and ")
}
