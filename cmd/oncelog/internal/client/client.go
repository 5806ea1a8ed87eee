package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/member"
)

// Flags are the flags of the commands that connect to a broker, oncelog's or any other. Flags take
// precedence over variables, and variables over the selected profile.
type Flags struct {
	servers, config, profile string
	Timeout                  time.Duration

	commands []*cobra.Command // that have the flags; one of them runs
	chosen   *connection      // nil before the first client
	options  []kgo.Opt        // for chosen
	tls      *tls.Config      // for chosen; nil: none

	connected atomic.Bool // a broker has answered
	isCluster atomic.Bool // the only server has named further brokers
	causes    causes
	observers []Observer
}

// Add adds the flags to a command.
func (f *Flags) Add(cmd *cobra.Command) {
	f.commands = append(f.commands, cmd)
	cmd.Flags().StringVar(&f.servers, "server", "", "HOST:PORT of a broker; can be repeated, or separated by commas")
	ui.JoinRepeated(cmd.Flags(), "server")
	cmd.Flags().StringVar(&f.config, "client-config", "", "file with Kafka's client properties for TLS and passwords")
	cmd.Flags().StringVar(&f.profile, "profile", "", "`name` of a saved connection; see 'oncelog profile'")
	ui.CompleteFlag(cmd, "profile", CompleteProfiles)
	cmd.Flags().DurationVar(&f.Timeout, "timeout", defaultTimeout, "how long the broker may take to answer")
}

func (f *Flags) choice() choice {
	return choice{setting{f.servers, "--server"}, setting{f.config, "--client-config"}, setting{f.profile, "--profile"}}
}

// Given reports whether the command line names a broker.
func (f *Flags) Given() bool { return !f.choice().isEmpty() }

// Available reports whether the command line, a variable or the selected profile names a broker.
func (f *Flags) Available() bool {
	if f.Given() {
		return true
	}
	choices, err := defaultChoices()
	return err != nil || slices.ContainsFunc(choices, func(c choice) bool { return !c.isEmpty() })
}

// Connect returns a client that a broker has answered. Close it.
func (f *Flags) Connect(ctx context.Context, more ...kgo.Opt) (*kgo.Client, error) {
	return f.connect(ctx, (*kgo.Client).Ping, more...)
}

// pinger sends the first request of a client.
type pinger func(*kgo.Client, context.Context) error

func (f *Flags) connect(ctx context.Context, ping pinger, more ...kgo.Opt) (*kgo.Client, error) {
	if f.Timeout > defaultTimeout {
		if err := f.countBrokers(ctx); err != nil {
			return nil, err
		}
	}
	client, err := f.Client(more...)
	if err != nil {
		return nil, err
	}
	if err := f.reach(ctx, func(ctx context.Context) error { return ping(client, ctx) }); err != nil {
		client.Close()
		return nil, err
	}
	f.connected.Store(true)
	return client, nil
}

// countBrokers asks the server whether it belongs to a cluster, if hasLongAttempts depends on that. It uses a client of
// its own, because the options of a client cannot change.
func (f *Flags) countBrokers(ctx context.Context) error {
	client, err := f.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	if !f.hasLongAttempts() {
		return nil
	}
	return f.reach(ctx, func(ctx context.Context) error {
		resp, err := askMetadata(ctx, client.SeedBrokers()[0], false)
		f.isCluster.Store(err == nil && len(resp.Brokers) > 1)
		return err
	})
}

// askMetadata returns the brokers that a server knows, and on request all its topics. A node without a leader answers
// too, so the response must not be used to produce or consume.
func askMetadata(ctx context.Context, server *kgo.Broker, withTopics bool) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	if !withTopics {
		req.Topics = []kmsg.MetadataRequestTopic{} // Nil asks for all topics.
	}
	req.UnknownTags.Set(member.OutdatedTag, nil)
	return req.RequestWith(ctx, server)
}

// reach waits for the answer to a first request, and explains its failure.
func (f *Flags) reach(ctx context.Context, ping func(context.Context) error) error {
	if err := f.Within(ctx, func(ctx context.Context) error { return awaitAnswer(ctx, ping) }); err != nil {
		return fmt.Errorf("connect to %s: %w%s", f.Servers(), f.ExplainUnanswered(err), f.bypassedHint(err))
	}
	return nil
}

// awaitAnswer repeats ping until ctx ends, as long as it runs into the client library's own time limits. A broker that
// recovers accepts connections long before it answers. A refusal ends the wait at once, unless another broker has been
// silent: ping returns only the error of the last one.
func awaitAnswer(ctx context.Context, ping func(context.Context) error) error {
	for {
		began := time.Now()
		err := ping(ctx)
		isUnanswered := (has[*net.OpError](err) || errors.Is(err, context.DeadlineExceeded)) && !has[*url.Error](err)
		if !isUnanswered || time.Since(began) < dialMax || ctx.Err() != nil {
			return err
		}
	}
}

// These are the default of --timeout, and limits of the client library.
const (
	defaultTimeout = 30 * time.Second
	defaultRetries = 20
	sessionTimeout = 45 * time.Second // for which the requests of a group are repeated
	// AttemptMax is the longest wait for one response that the library accepts.
	AttemptMax = 15 * time.Minute
)

// patience returns the options with which the client library does not give up before a longer timeout.
func (f *Flags) patience() []kgo.Opt {
	if f.Timeout <= defaultTimeout {
		return nil
	}
	timeout := min(f.Timeout, 365*24*time.Hour) // so that the count fits into 32 bits
	options := []kgo.Opt{kgo.RetryTimeout(max(timeout, sessionTimeout)), kgo.RequestRetries(defaultRetries * int(1+timeout/defaultTimeout))}
	if f.hasLongAttempts() {
		options = append(options, kgo.RequestTimeoutOverhead(min(timeout/3, AttemptMax)))
	}
	return options
}

// hasLongAttempts reports whether one request may take longer than by default. With several brokers it stays short, so
// that the next broker gets its turn if one is silent.
func (f *Flags) hasLongAttempts() bool {
	return f.Timeout > defaultTimeout && len(f.chosen.servers) == 1 && !f.isCluster.Load()
}

// ID is the client id of all commands.
const ID = "oncelog"

// bypassedHint explains why a connection had no credentials although the user has configured some.
func (f *Flags) bypassedHint(err error) string {
	choices, _ := defaultChoices() // an unreadable selection needs no hint
	configured := slices.ContainsFunc(choices, func(c choice) bool { return c.config.text+c.profile.text != "" })
	failed, isNetwork := errors.AsType[*net.OpError](err)
	if !configured || f.chosen.properties != nil || isNetwork && failed.Op == "dial" {
		return ""
	}
	return fmt.Sprintf("\nTLS and saved passwords were not used, because %s names the broker: "+
		"add --profile or --client-config", f.chosen.serversOrigin)
}

// Servers returns the brokers of a client for messages, with their origin unless it is --server.
func (f *Flags) Servers() string {
	servers := strings.Join(f.chosen.servers, ",")
	if f.servers != "" {
		return servers
	}
	return fmt.Sprintf("%s (%s)", servers, f.chosen.serversOrigin)
}

// Announce prints on standard error which cluster the command acts on. Every command that deletes or
// resets something calls it after it has created its client, and before it changes anything.
func (f *Flags) Announce() { f.note("acting on " + f.Servers()) }

func (f *Flags) note(text string) { ui.Note(f.commands[0].ErrOrStderr(), "%s", text) }

// Client returns a client that has not connected yet. Close it.
func (f *Flags) Client(more ...kgo.Opt) (*kgo.Client, error) {
	if f.Timeout <= 0 {
		return nil, fmt.Errorf("--timeout %v: want a time such as 30s", f.Timeout)
	}
	if f.chosen == nil {
		if err := f.choose(); err != nil {
			return nil, err
		}
	}
	dial := f.causes.watch(observingDialer(f.tls, append(slices.Clone(f.observers), f.causes.observe)))
	own := []kgo.Opt{kgo.Dialer(dial), kgo.ClientID(ID), kgo.MetadataMinAge(250 * time.Millisecond), kgo.MaxVersions(versions())}
	return kgo.NewClient(slices.Concat(f.options, own, f.patience(), more)...)
}

// versions returns the newest versions of requests that the commands send. Version 10 of OffsetFetch is not among them,
// because it omits the offsets of topics that have no id, or that are in another directory of Kafka.
func versions() *kversion.Versions {
	v := kversion.Stable()
	v.SetMaxKeyVersion(kmsg.OffsetFetch.Int16(), 9)
	return v
}

// choose sets the connection for all clients of the command, and prints its warnings.
func (f *Flags) choose() (err error) {
	c := &connection{}
	if err := c.add(f.choice()); err != nil {
		return err
	}
	if c.servers == nil {
		if err := f.refuseEmpty(); err != nil {
			return err
		}
		if err := c.addDefaults(); err != nil {
			return err
		}
	}
	if f.tls, f.options, err = c.options(); err != nil {
		return err
	}
	c.user = c.describeUser()
	f.chosen = c
	for _, warning := range c.warnings {
		f.note(warning)
	}
	return nil
}

// refuseEmpty returns an error for a flag with an empty value. A script whose variable is not set must
// not act on the default cluster.
func (f *Flags) refuseEmpty() error {
	for _, cmd := range f.commands {
		for _, name := range []string{"server", "client-config", "profile"} {
			if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
				return fmt.Errorf("--%s is empty: name a broker, such as --server localhost:9092", name)
			}
		}
	}
	return nil
}

// Within calls do with a context that ends after the timeout.
func (f *Flags) Within(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	err := do(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return f.TimedOut()
	}
	return f.Explain(err)
}

// TimedOut returns the error for the end of the timeout. The library repeats requests until then, so the
// error names the responses and the failed connections that were observed meanwhile, and the remedy for the latter.
func (f *Flags) TimedOut() error {
	observed := ""
	if last := f.causes.retried(f.Timeout); last != "" {
		observed = ", or only with errors that may pass; the last one was " + last
	}
	failures := f.causes.unreached(f.Timeout)
	for _, failure := range failures {
		observed += "; " + failure
	}
	if len(failures) > 0 && f.connected.Load() {
		observed += "\n" + checkAdvertise
	}
	return fmt.Errorf("the broker did not answer within %v (--timeout)%s", f.Timeout, observed)
}

// topicError returns the error of a broker about a topic, with the broker's message if there is one.
// It returns nil for nil.
func topicError(name string, err error, message string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("the broker has no topic %q: see 'oncelog topic list' and 'oncelog topic create %s'", name, ui.LastArgument(name))
	case message != "":
		return fmt.Errorf("topic %q: %w", name, Reworded(err, ui.InertLine(message)))
	}
	return fmt.Errorf("topic %q: %w", name, err)
}

// Protocol returns security.protocol in upper case, or "" if it is absent or wrong.
func Protocol(c *settings.Properties) string {
	return c.Get("security.protocol").Choice("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
}

// clientSecurity returns the TLS configuration or nil, and the options for passwords, and records the problems of their properties.
func clientSecurity(c *settings.Properties) (config *tls.Config, options []kgo.Opt) {
	protocol := Protocol(c)
	if strings.HasSuffix(protocol, "SSL") {
		config = settings.ClientTLS(c.Get)
	}
	if strings.HasPrefix(protocol, "SASL_") {
		options = append(options, kgo.SASL(clientLogin(c)))
	}
	return config, options
}

// credentials returns the user and the password in the properties of Java's client, or of librdkafka.
func credentials(c *settings.Properties) (user, password string) {
	jaas, _ := c.Get("sasl.jaas.config").Module()
	return cmp.Or(c.Get("sasl.username").Text, jaas.Options["username"]), cmp.Or(c.Get("sasl.password").Text, jaas.Options["password"])
}

// clientLogin takes the credentials from the properties of Java's client, or of librdkafka.
func clientLogin(c *settings.Properties) sasl.Mechanism {
	mechanism := c.Get("sasl.mechanism")
	if other := c.Get("sasl.mechanisms"); mechanism.Text == "" && other.Text != "" {
		mechanism = other
	}
	name := mechanism.ChoicePart(mechanism.Text, "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
	if name == "OAUTHBEARER" {
		return tokenLogin(c)
	}
	user, password := credentials(c)
	if user == "" || password == "" {
		c.Refuse("user or password is missing: set sasl.username and sasl.password, or sasl.jaas.config")
	}
	switch name {
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	}
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}
