package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// groupConfigsProperty has the configurations of groups. They stay when a group is deleted, as in Kafka.
const groupConfigsProperty = "group.configs"

// The configurations of groups that have an effect.
const (
	groupHeartbeat = "consumer.heartbeat.interval.ms"
	groupSession   = "consumer.session.timeout.ms"
)

// groupKeys are the configurations that Kafka knows for groups. All but the first two are for share
// groups and the protocol of Streams: they are shown, and cannot be set.
var groupKeys = []topicconfig.Key{
	{Name: groupHeartbeat, Kind: topicconfig.Int, Standard: "5000"},
	{Name: groupSession, Kind: topicconfig.Int, Standard: "45000"},
	{Name: "share.auto.offset.reset", Kind: topicconfig.String, Standard: "latest"},
	{Name: "share.heartbeat.interval.ms", Kind: topicconfig.Int, Standard: "5000"},
	{Name: "share.isolation.level", Kind: topicconfig.String, Standard: "read_uncommitted"},
	{Name: "share.record.lock.duration.ms", Kind: topicconfig.Int, Standard: "30000"},
	{Name: "share.session.timeout.ms", Kind: topicconfig.Int, Standard: "45000"},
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

// withOwn returns the settings of the coordinator with the configurations of one group.
func withOwn(c membership.Config, set map[string]string) *membership.Config {
	if ms, err := strconv.Atoi(set[groupSession]); err == nil {
		c.ConsumerSession = time.Duration(ms) * time.Millisecond
	}
	if ms, err := strconv.Atoi(set[groupHeartbeat]); err == nil {
		c.ConsumerHeartbeat = time.Duration(ms) * time.Millisecond
	}
	return &c
}

// groupConfigs has the settings of groups: the broker's defaults, and what clients have set for single groups.
type groupConfigs struct {
	options  GroupOptions
	defaults membership.Config
	own      persisted.Configs
}

func loadGroupConfigs(store *oncelog.Store, o GroupOptions) (*groupConfigs, error) {
	g := &groupConfigs{options: o, defaults: o.config()}
	return g, g.own.Load(store, groupConfigsProperty)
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
	given := map[string]time.Duration{groupHeartbeat: g.defaults.ConsumerHeartbeat,
		groupSession: g.defaults.ConsumerSession}
	for _, k := range groupKeys {
		k.Broker = k.Name // for its synonym
		v := topicconfig.Value{Text: k.Standard, Source: topicconfig.FromStandard}
		d, effective := given[k.Name]
		if text, set := g.own.Of(group)[k.Name]; set {
			v = topicconfig.Value{Text: text, Source: fromGroup}
		} else if text := strconv.FormatInt(d.Milliseconds(), 10); effective && text != k.Standard {
			v = topicconfig.Value{Text: text, Source: topicconfig.FromStatic}
		}
		list = append(list, configValue{name: k.Name, key: &k, values: []topicconfig.Value{v}, fixed: !effective})
	}
	return list, nil
}

// alter changes the configurations of a group. Members get them with their next heartbeat.
func (g *groupConfigs) alter(ctx context.Context, a *alteration, validateOnly bool) error {
	if a.name == "" || !persisted.ValidText(a.name) {
		return errGroupName
	}
	return g.own.Change(ctx, a.name, validateOnly, func(set map[string]string) (map[string]string, error) {
		next, err := a.apply(set, findGroupKey, nil) // none is a list
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(next)) {
			if old, had := set[name]; had && old == next[name] { // the bounds may have changed since
				continue
			}
			if next[name], err = g.options.parseOwn(name, next[name]); err != nil {
				return nil, err
			}
		}
		if own := withOwn(g.defaults, next); own.ConsumerSession <= own.ConsumerHeartbeat {
			return nil, refusal.New(errorcode.InvalidConfig, fmt.Sprintf("%s is %d, want more than %s, %d",
				groupSession, own.ConsumerSession.Milliseconds(), groupHeartbeat, own.ConsumerHeartbeat.Milliseconds()))
		}
		return next, nil
	})
}

// parseOwn returns the usual form of a value that a group may have.
func (o GroupOptions) parseOwn(name, text string) (string, error) {
	session, heartbeat := o.ownBounds()
	b, effective := map[string]bounds{groupSession: session, groupHeartbeat: heartbeat}[name]
	if !effective {
		return "", refusal.New(errorcode.InvalidConfig,
			name+" would have no effect: there are no share groups, and none of the protocol of Streams")
	}
	value, err := findGroupKey(name).Parse(text)
	if err != nil {
		return "", err
	}
	if ms, _ := strconv.ParseInt(value, 10, 64); ms < max(b.least.Milliseconds(), 1) || ms > b.most.Milliseconds() { // Parse has checked it
		what := name[len("consumer."):]
		return "", refusal.New(errorcode.InvalidConfig,
			fmt.Sprintf("%s is %d, want %d to %d: the broker's group.consumer.min.%[5]s and group.consumer.max.%[5]s",
				name, ms, b.least.Milliseconds(), b.most.Milliseconds(), what))
	}
	return value, nil
}
