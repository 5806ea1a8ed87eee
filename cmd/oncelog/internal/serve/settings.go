package serve

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// flagProperties are the properties that flags set, besides those that may be repeated.
var flagProperties = map[string]string{
	"data": "log.dirs", "advertise": "advertised.listeners", "durability": "oncelog.durability",
	"create-topics": "auto.create.topics.enable", "partitions": "num.partitions",
	"virtual-brokers": "oncelog.virtual.brokers", "any-replication": "oncelog.any.replication", "admin": "oncelog.admin.address",
	"memory": "oncelog.memory", "log-level": "oncelog.log.level", "log-format": "oncelog.log.format",
	"node": "node.id", "cluster": "oncelog.cluster", "cluster-key": "oncelog.cluster.key",
	"tier": tierProperty, "tier-endpoint": endpointProperty,
}

// commandLine has the flags that are not simply properties.
type commandLine struct {
	config         string
	listen, topics []string
	// These count where the configuration says nothing. They are for images and units.
	defaultConfig, defaultData, defaultListen, defaultAdmin string
}

// configure returns the run that flags, environment and file describe, or all their problems.
func configure(line *commandLine, flags *pflag.FlagSet, environment []string) (*serving, error) {
	file := line.config
	if file == "" {
		if _, err := os.Stat(line.defaultConfig); !errors.Is(err, fs.ErrNotExist) {
			file = line.defaultConfig
		}
	}
	p, err := settings.Read(file, environment)
	if err != nil {
		return nil, err
	}
	p.SetVariables()
	flags.Visit(func(f *pflag.Flag) {
		// An empty --admin turns the address off. Other empty flags are as if they were not given.
		if name := flagProperties[f.Name]; name != "" && (f.Value.String() != "" || f.Name == "admin") {
			p.Set(name, f.Value.String(), settings.FromFlag, "--"+f.Name)
		}
	})
	if list := strings.Join(line.topics, ","); list != "" {
		p.Set("oncelog.topics", list, settings.FromFlag, "--topic")
	}
	if p.Get("oncelog.admin.address").Source == settings.Absent {
		p.Set("oncelog.admin.address", line.defaultAdmin, settings.FromDefault, "--default-admin")
	}
	s := &serving{options: broker.Options{Topics: map[string]string{}, Users: map[string]string{}}}
	for _, row := range s.effective() {
		if row.apply == nil {
			continue
		}
		// An empty policy keeps all records, and an empty prefix allows all names. Other empty values are as if they were not set.
		mayBeEmpty := row.name == "log.cleanup.policy" || row.name == deadLetterPrefix
		if v := p.Get(row.name); v.Text != "" || mayBeEmpty && v.Source != settings.Absent {
			row.apply(v)
		}
	}
	if s.memory {
		s.checkMemory(p)
	} else {
		s.setDefaultDir(p, line.defaultData)
	}
	// An address that only an image or unit has opened offers no profiles to the network.
	profiles := p.Get("oncelog.admin.profiles")
	s.localProfiles = profiles.Text == "" && p.Get("oncelog.admin.address").Source == settings.FromDefault || profiles.Choice("true", "false") == "false"
	s.setListeners(p, line)
	s.anySocket = s.listenSource == settings.FromDefault && !flags.Changed("default-listen")
	s.setUsers(p)
	s.checkTogether(p)
	s.setCluster(p)
	s.checkOAuthNames(p)
	s.checkUnused(p)
	s.warnings, s.redacted = p.Warnings(), redact(p)
	return s, p.Err()
}

const needsFiles = "needs files, and --memory writes none: remove one of them"

// checkMemory refuses what needs files.
func (s *serving) checkMemory(p *settings.Properties) {
	for _, name := range []string{"log.dir", "log.dirs", "metadata.log.dir", "oncelog.durability", "oncelog.cluster", tierProperty} {
		if v := p.Get(name); v.Text != "" {
			v.Refuse(needsFiles)
		}
	}
}

func (s *serving) setDir(v settings.Value) { s.dir = v.Text }

func (s *serving) setDirs(v settings.Value) {
	list := v.List(",")
	switch {
	case v.Source == settings.FromFlag:
		s.dir = v.Text
	case len(list) == 1:
		s.dir = list[0]
	default:
		s.dir = v.Text // so that it is not missing too
		v.Want("one directory: start an oncelog for each, or move the topics into one")
	}
}

// setDefaultDir uses the default directory if the configuration names none. It never leaves data
// behind there, with its users and rules.
func (s *serving) setDefaultDir(p *settings.Properties, standard string) {
	if s.dir == "" {
		s.isDefaultDir = true
		if s.dir = standard; standard == "" {
			p.Refuse("--data is missing: name the directory, or try it with --memory")
		}
		return
	}
	if standard == "" || p.Get("log.dirs").Source == settings.FromFlag {
		return
	}
	_, errDefault := os.Stat(filepath.Join(standard, datadir.ManifestFile))
	_, errNamed := os.Stat(filepath.Join(s.dir, datadir.ManifestFile))
	if errDefault != nil || !errors.Is(errNamed, fs.ErrNotExist) {
		return
	}
	if entries, err := os.ReadDir(s.dir); len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.Refuse("log.dirs or log.dir is %s, and the data is in %s: remove the property, or choose one with --data", s.dir, standard)
		return
	}
	p.Warn("log.dirs or log.dir has no effect: %s is empty, and the data is in %s. Remove the property, or choose one with --data", s.dir, standard)
	s.dir = standard
}

// setMetadataDir ignores a directory without usable metadata. The store says what it then lacks.
func (s *serving) setMetadataDir(v settings.Value) {
	switch partitions, err := kraft.CountPartitions(vfs.Machine(), v.Text); {
	case err != nil:
		v.Refuse("cannot be read: %v", err)
	case partitions == nil:
		v.Warn("has no effect: its %s is missing or damaged", kraft.Dir)
	default:
		s.options.Store.MetadataDir = v.Text
	}
}

func (s *serving) setAdmin(v settings.Value) {
	if _, _, ok := splitAddress(v.Text); !ok {
		v.Want("host:port")
	}
	s.admin = v.Text
}

// inProperties rewrites an error about the options of a broker with the names of their properties.
var inProperties = strings.NewReplacer(text.Plain(oncelog.ErrInvalidOptions)+": ", "", "Topics: "+text.Plain(oncelog.ErrInvalidConfig)+": ", "for topics, ",
	"MemoryMax", "queued.max.request.bytes", "RequestBytesMax", "socket.request.max.bytes", "NodeID", "node.id", "Rack", "broker.rack", "VirtualBrokers", "oncelog.virtual.brokers",
	"Shares.Session", "group.share."+shareSession, "Shares.Heartbeat", "group.share."+shareHeartbeat, "Shares.LocksMax", "group.share."+shareLocksMax,
	"Shares.Lock", "group.share."+shareLock, "Shares.DeliveryLimit", "group.share."+shareDeliveryLimit,
	"Groups.SessionMax", "group.max.session.timeout.ms", "SessionMin", "group.min.session.timeout.ms",
	"Groups.Session", "group.consumer.session.timeout.ms", "Heartbeat", "group.consumer.heartbeat.interval.ms")

// check reports whether the broker takes options that come from these values. If not, it records the
// problem for the last one that is set.
func check(o broker.Options, from ...settings.Value) bool {
	err := o.Validate()
	if err == nil {
		return true
	}
	for _, v := range slices.Backward(from) {
		if v.Text == "" {
			continue
		}
		reason := inProperties.Replace(text.Plain(err))
		wanted := strings.LastIndex(reason, ", want ") // The value precedes these words.
		switch {
		case v.Showable():
			v.Refuse("is not possible: %s", reason)
		case wanted >= 0:
			v.Refuse("is not possible%s", reason[wanted:])
		default:
			v.Refuse("is not possible; the reason could quote a secret, so to see it, write the value without a placeholder or a stray '='")
		}
		break
	}
	return false
}

// checkTogether records the problems that only the broker knows, most of them between two values.
func (s *serving) checkTogether(p *settings.Properties) {
	o, g := &s.options, &s.options.Groups
	s.checkLags(p)
	s.checkBuffers(p)
	s.checkTierDir(p.Get(tierProperty))
	s.checkShares(p)
	checkAliases(p)
	check(broker.Options{Declared: o.Declared, Timers: o.Timers}, p.Get(timersProperty))
	check(broker.Options{VirtualBrokers: o.VirtualBrokers}, p.Get("oncelog.virtual.brokers"))
	check(broker.Options{RequestBytesMax: o.RequestBytesMax, MemoryMax: o.MemoryMax}, p.Get("socket.request.max.bytes"), p.Get("queued.max.request.bytes"))
	check(broker.Options{Groups: broker.GroupOptions{SessionMin: g.SessionMin, SessionMax: g.SessionMax}},
		p.Get("group.min.session.timeout.ms"), p.Get("group.max.session.timeout.ms"))
	check(broker.Options{Groups: broker.GroupOptions{Session: g.Session, Heartbeat: g.Heartbeat}},
		p.Get("group.consumer.heartbeat.interval.ms"), p.Get("group.consumer.session.timeout.ms"))
	check(broker.Options{Groups: broker.GroupOptions{OwnSessionMin: g.OwnSessionMin, OwnSessionMax: g.OwnSessionMax}},
		p.Get("group.consumer.min.session.timeout.ms"), p.Get("group.consumer.max.session.timeout.ms"))
	check(broker.Options{Groups: broker.GroupOptions{OwnHeartbeatMin: g.OwnHeartbeatMin, OwnHeartbeatMax: g.OwnHeartbeatMax}},
		p.Get("group.consumer.min.heartbeat.interval.ms"), p.Get("group.consumer.max.heartbeat.interval.ms"))
	if !o.Access.Enforce && (len(o.Access.SuperUsers) > 0 || p.Get("allow.everyone.if.no.acl.found").Text != "") {
		p.Warn("every user may do everything: super.users and allow.everyone.if.no.acl.found need authorizer.class.name")
	}
}

// aliases lists the properties that set the same option. The last one that is given takes effect.
var aliases = [][]string{
	{"log.dir", "log.dirs"}, {"broker.id", "node.id"}, {"log.retention.hours", "log.retention.minutes", "log.retention.ms"},
	{"log.roll.hours", "log.roll.ms"}, {"log.roll.jitter.hours", "log.roll.jitter.ms"},
}

// checkAliases warns of a property that another name for the same option overrides. A flag is meant to override.
func checkAliases(p *settings.Properties) {
	for _, names := range aliases {
		var winner settings.Value
		for _, name := range slices.Backward(names) {
			switch v := p.Get(name); {
			case winner.Text == "":
				winner = v
			case v.Text != "" && v.Text != winner.Text && winner.Source != settings.FromFlag:
				v.Warn("has no effect: %s takes precedence", winner.Title())
			}
		}
	}
}

// checkUnused lists the properties that nothing has read, and refuses those that protect or keep something.
func (s *serving) checkUnused(p *settings.Properties) {
	known := slices.Clone(ineffective)
	for _, row := range s.effective() { // no listener needs them
		known = append(known, property{name: row.name})
	}
	for _, v := range p.Unused() {
		if v.Text == "" || strings.HasPrefix(v.Name, "config.providers") {
			continue
		}
		s.ignored = append(s.ignored, v.Title())
		isOwnVariable := v.Source == settings.FromVariable && strings.HasPrefix(v.Origin, "ONCELOG_")
		if isOwnVariable && !keepsData(v.Name) { // Scripts have such variables too.
			continue
		}
		if p.Get("oncelog.cluster").Text == "" && expectsCluster(v) {
			v.Warn("is for a cluster of Kafka nodes, but this broker runs alone with one copy of the data: to make it a node of a cluster, set oncelog.cluster or --cluster")
		}
		if slices.ContainsFunc(s.controllers, func(name string) bool { return strings.HasPrefix(v.Name, listenerPrefix+strings.ToLower(name)+".") }) {
			continue
		}
		at := slices.IndexFunc(known, func(row property) bool { return row.matches(v.Name) })
		if at >= 0 && known[at].apply != nil {
			known[at].apply(p.Get(v.Name))
		}
		if at < 0 && (protects(v.Name) || keepsData(v.Name)) {
			v.Refuse(unknownProblem)
		}
	}
}

const unknownProblem = "is not known, or not supported: correct its name, or remove it if nothing depends on it"
