package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// groupConfigs has the settings of groups: the broker's defaults, and what clients have set for single groups.
type groupConfigs struct {
	shares   ShareOptions
	defaults membership.Config
	numbers  map[string]Bounded[int64] // the numeric configurations that can be set
	own      persisted.Configs
	// parsed has the settings of the store for the groups in own, and those of all others under "".
	parsed atomic.Pointer[map[string]share.Config]
}

// groupConfigsProperty has the configurations of groups. They stay when a group is deleted, as in Kafka.
const groupConfigsProperty = "group.configs"

// The configurations of consumer groups.
const (
	groupHeartbeat = "consumer.heartbeat.interval.ms"
	groupSession   = "consumer.session.timeout.ms"
)

// streamsPrefix begins the configurations for the protocol of Streams. They are shown, and cannot be set.
const streamsPrefix = "streams."

// groupKeys are the configurations of groups, sorted.
var groupKeys = []topicconfig.Key{
	{Name: groupHeartbeat, Kind: topicconfig.Int, Standard: "5000"},
	{Name: groupSession, Kind: topicconfig.Int, Standard: "45000"},
	{Name: shareDeadLetterCopy, Kind: topicconfig.Bool, Standard: "false"},
	{Name: shareDeadLetterTopic, Kind: topicconfig.String},
	{Name: shareReset, Kind: topicconfig.String, Standard: "latest"},
	{Name: shareDeliveryLimit, Kind: topicconfig.Int, Standard: "5"},
	{Name: shareHeartbeat, Kind: topicconfig.Int, Standard: "5000"},
	{Name: shareIsolation, Kind: topicconfig.String, Standard: "read_uncommitted"},
	{Name: shareLocksMax, Kind: topicconfig.Int, Standard: "2000"},
	{Name: shareLock, Kind: topicconfig.Int, Standard: "30000"},
	{Name: shareRenew, Kind: topicconfig.Bool, Standard: "true"},
	{Name: shareSession, Kind: topicconfig.Int, Standard: "45000"},
	{Name: "streams.heartbeat.interval.ms", Kind: topicconfig.Int, Standard: "5000"},
	{Name: "streams.num.standby.replicas", Kind: topicconfig.Int, Standard: "0"},
	{Name: "streams.session.timeout.ms", Kind: topicconfig.Int, Standard: "45000"},
}

func findGroupKey(name string) *topicconfig.Key {
	if i := slices.IndexFunc(groupKeys, func(k topicconfig.Key) bool { return k.Name == name }); i >= 0 {
		return &groupKeys[i]
	}
	return nil
}

var errGroupName = refusal.New(errorcode.InvalidRequest,
	"the group has no name, or one that is not UTF-8; the defaults of groups are properties of the broker")

func loadGroupConfigs(store *oncelog.Store, o GroupOptions, shares ShareOptions) (*groupConfigs, error) {
	g := &groupConfigs{shares: shares, defaults: o.config(), numbers: shares.numbers()}
	d := &g.defaults
	d.ShareMembersMax, d.ShareSession, d.ShareHeartbeat = shares.MembersMax, shares.Session.Default, shares.Heartbeat.Default
	session, heartbeat := o.ownBounds()
	g.numbers[groupSession], g.numbers[groupHeartbeat] = inMilliseconds(session), inMilliseconds(heartbeat)
	if err := g.own.Load(store, groupConfigsProperty); err != nil {
		return nil, err
	}
	g.parse()
	return g, nil
}

// parse brings parsed up to date.
func (g *groupConfigs) parse() {
	g.own.Apply("", func(map[string]string) { // no change comes in between
		parsed := map[string]share.Config{"": g.shares.config(nil)}
		for _, group := range g.own.Resources() {
			parsed[group] = g.shares.config(g.own.Of(group))
		}
		g.parsed.Store(&parsed)
	})
}

// ofShares returns the settings for the next operation on the records of a share group. It does not allocate.
func (g *groupConfigs) ofShares(group string) share.Config {
	parsed := *g.parsed.Load()
	if c, own := parsed[group]; own {
		return c
	}
	return parsed[""]
}

// of returns the settings for the next step of a group.
func (g *groupConfigs) of(group string) *membership.Config {
	if set := g.own.Of(group); set != nil {
		return withOwn(g.defaults, set)
	}
	return &g.defaults
}

// describe returns the configurations of a group, which need not exist.
func (g *groupConfigs) describe(group string) (list []configValue, _ error) {
	if group == "" {
		return nil, errGroupName
	}
	for _, k := range groupKeys {
		k.Broker = k.Name // for its synonym
		v := topicconfig.Value{Text: k.Standard, Source: topicconfig.FromStandard}
		b, numeric := g.numbers[k.Name]
		if text, set := g.own.Of(group)[k.Name]; set {
			v = topicconfig.Value{Text: text, Source: fromGroup}
		} else if text := strconv.FormatInt(b.Default, 10); numeric && text != k.Standard {
			v = topicconfig.Value{Text: text, Source: topicconfig.FromStatic}
		}
		fixed := strings.HasPrefix(k.Name, streamsPrefix)
		list = append(list, configValue{name: k.Name, key: &k, values: []topicconfig.Value{v}, fixed: fixed})
	}
	return list, nil
}

// alter changes the configurations of a group. Members get them with their next heartbeat.
func (g *groupConfigs) alter(ctx context.Context, a *alteration, validateOnly bool) error {
	if a.name == "" || !persisted.ValidText(a.name) {
		return errGroupName
	}
	defer g.parse()
	return g.own.Change(ctx, a.name, validateOnly, func(set map[string]string) (map[string]string, error) {
		next, err := a.apply(set, findGroupKey, nil) // none is a list
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(next)) {
			if old, had := set[name]; had && old == next[name] { // the bounds may have changed since
				continue
			}
			if next[name], err = g.parseOwn(name, next[name]); err != nil {
				return nil, err
			}
		}
		return next, g.checkSessions(next)
	})
}

// checkSessions returns an error if a group with these configurations would have a session that is not
// longer than the interval of its heartbeats.
func (g *groupConfigs) checkSessions(set map[string]string) error {
	own := withOwn(g.defaults, set)
	return cmp.Or(checkLonger(groupSession, own.ConsumerSession, groupHeartbeat, own.ConsumerHeartbeat),
		checkLonger(shareSession, own.ShareSession, shareHeartbeat, own.ShareHeartbeat))
}

// checkLonger returns an error unless one configuration is a longer time than another.
func checkLonger(name string, d time.Duration, otherName string, other time.Duration) error {
	if d > other {
		return nil
	}
	return refusal.New(errorcode.InvalidConfig,
		fmt.Sprintf("%s is %d, want more than %s, %d", name, d.Milliseconds(), otherName, other.Milliseconds()))
}

// parseOwn returns the usual form of a value that a group may have.
func (g *groupConfigs) parseOwn(name, text string) (string, error) {
	if strings.HasPrefix(name, streamsPrefix) {
		return "", refusal.New(errorcode.InvalidConfig, name+" would have no effect: the protocol of Streams is not supported")
	}
	value, err := findGroupKey(name).Parse(text)
	if err != nil {
		return "", err
	}
	b, numeric := g.numbers[name]
	if !numeric {
		return value, checkShareText(name, value)
	}
	if n, _ := strconv.ParseInt(value, 10, 64); n < max(b.Min, 1) || n > b.Max { // Parse has checked it
		kind, what, _ := strings.Cut(name, ".")
		return "", refusal.New(errorcode.InvalidConfig,
			fmt.Sprintf("%s is %d, want %d to %d: the broker's group.%[5]s.min.%[6]s and group.%[5]s.max.%[6]s",
				name, n, b.Min, b.Max, kind, what))
	}
	return value, nil
}

// takeOver adds the group configurations that the store has imported from a Kafka node. One that is already
// set stays unchanged. It must run before clients are served, so that it can safely start again after a crash.
func (g *groupConfigs) takeOver(ctx context.Context, store *oncelog.Store, logger *slog.Logger) error {
	var theirs map[string]map[string]string
	if err := persisted.Load(store, kraft.GroupsProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	defer g.parse()
	var refused []error
	err := g.own.ChangeAll(ctx, slices.Sorted(maps.Keys(theirs)), func(group string, set map[string]string) map[string]string {
		next, reasons := g.withKafkas(group, set, theirs[group])
		for _, reason := range reasons {
			refused = append(refused, fmt.Errorf("group %q: %w", group, reason))
		}
		return next
	})
	if errors.Is(err, persisted.ErrConfigsTooLarge) {
		refused = []error{fmt.Errorf("all %d groups: %w", len(theirs), err)}
	} else if err != nil {
		return err
	}
	if len(refused) > 0 {
		logger.Warn("some of Kafka's group configurations are not possible here, and were not taken over. "+
			"No later start imports them, so set what you need with 'oncelog config set --group GROUP NAME=VALUE'",
			"configurations", listOf(refused, error.Error))
	}
	return store.SetProperty(ctx, kraft.GroupsProperty, "")
}

// withKafkas returns the configurations of a group with those of Kafka added, and why some were left out.
func (g *groupConfigs) withKafkas(group string, set, theirs map[string]string) (next map[string]string, refused []error) {
	if group == "" { // stands for the defaults here
		return nil, []error{errGroupName}
	}
	next = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		if _, own := set[name]; own {
			continue
		}
		if findGroupKey(name) == nil {
			refused = append(refused, fmt.Errorf("%s is not supported", name))
		} else if value, err := g.parseOwn(name, theirs[name]); err != nil {
			refused = append(refused, err)
		} else {
			next[name] = value
		}
	}
	maps.Copy(next, set)
	if err := g.checkSessions(next); err != nil {
		for _, name := range []string{groupSession, groupHeartbeat, shareSession, shareHeartbeat} {
			delete(next, name)
		}
		maps.Copy(next, set)
		refused = append(refused, fmt.Errorf("its session timeouts and heartbeat intervals: %w", err))
	}
	return next, refused
}

// withOwn returns the settings of the coordinator with the configurations of one group.
func withOwn(c membership.Config, set map[string]string) *membership.Config {
	setMilliseconds(&c.ConsumerSession, set, groupSession)
	setMilliseconds(&c.ConsumerHeartbeat, set, groupHeartbeat)
	setMilliseconds(&c.ShareSession, set, shareSession)
	setMilliseconds(&c.ShareHeartbeat, set, shareHeartbeat)
	return &c
}

// setMilliseconds replaces a time by the value of a configuration, if that is set.
func setMilliseconds(d *time.Duration, set map[string]string, name string) {
	if ms, err := strconv.Atoi(set[name]); err == nil {
		*d = time.Duration(ms) * time.Millisecond
	}
}
