package differential

import (
	"maps"
	"slices"
	"strings"
)

var configMoves = family{describeConfigs, describeConfigs, alterConfigs, incrementalAlterConfigs, incrementalAlterConfigs, alterLimits,
	listConfigResources}

// Types of resources with configurations.
const (
	topicResource  = 2
	brokerResource = 4
)

var (
	booleans = []string{"true", "false", "false"}
	numbers  = []string{"1", "100", "86400000", "86400000", "0", "-1", "-2", "2147483647", "2147483648", "9223372036854775807"}
	sizes    = []string{"1048576", "10485760", "1073741824", "2147483647", "1048575", "4", "0", "-1"}
	replicas = []string{"", "*", "0:1", "0:1,1:1", "0", "0:1,*"}
	// Kafka accepts an index of 4 bytes, but then cannot start again, because no entry fits into it.
	indexSizes = []string{"1048576", "10485760", "1073741824", "2147483647", "1048575", "12", "3", "-1"}
)

// configValues has values for each configuration of topics, valid ones and others.
var configValues = map[string][]string{
	"cleanup.policy":         {"delete", "compact", "compact,delete", "delete,compact", "delete, compact", "delete,delete", "", "compact,"},
	"compression.type":       {"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd", "none"},
	"compression.gzip.level": {"-1", "0", "1", "9", "10"}, "compression.lz4.level": {"0", "1", "17", "18"},
	"compression.zstd.level": {"-131073", "-131072", "0", "22", "23"},
	"message.timestamp.type": {"CreateTime", "LogAppendTime"}, "min.cleanable.dirty.ratio": {"0", "0.25", ".5", "1", "1e-1", "1.5", "-0.1", "0.50"},
	"min.insync.replicas": {"1", "2", "0"}, "segment.bytes": sizes, "segment.index.bytes": indexSizes, "max.message.bytes": sizes,
	"follower.replication.throttled.replicas": replicas, "leader.replication.throttled.replicas": replicas,
	"preallocate": {"false"}, "remote.log.copy.disable": booleans, "remote.log.delete.on.disable": booleans, "remote.storage.enable": booleans,
	"unclean.leader.election.enable": booleans, "delete.retention.ms": numbers, "file.delete.delay.ms": numbers, "flush.messages": numbers,
	"flush.ms": numbers, "index.interval.bytes": numbers, "local.retention.bytes": numbers, "local.retention.ms": numbers,
	"max.compaction.lag.ms": numbers, "min.compaction.lag.ms": numbers, "message.timestamp.after.max.ms": numbers,
	"message.timestamp.before.max.ms": numbers, "retention.bytes": numbers, "retention.ms": numbers, "segment.jitter.ms": numbers,
	"segment.ms": numbers,
}

var configNames = slices.Sorted(maps.Keys(configValues))

// configName prefers a few configurations, so that requests meet in them.
func (g *gen) configName() string {
	often := g.word("cleanup.policy", "retention.ms", "retention.bytes", "unclean.leader.election.enable")
	return g.odd(g.one(often, g.word(configNames...), g.word(configNames...)), "no.such.config", "", "Retention.ms", "log.retention.ms").(string)
}

// spell returns a value in any of the spellings that Kafka may or may not accept.
func (g *gen) spell(value string) any {
	title := strings.ToUpper(value[:min(len(value), 1)]) + value[min(len(value), 1):]
	spelled := g.one(value, value, value, value, title, strings.ToUpper(value), " "+value, value+" ")
	return g.odd(spelled, nil, "", "x", "+"+value, "0"+value, "\t"+value+"\n", value+".0")
}

// configs returns configurations with values, and with operations if they are incremental.
func (g *gen) configs(name func() string, incremental bool) []any {
	return g.list(func() any {
		n := name()
		values := configValues[n]
		if values == nil {
			values = numbers
		}
		c := object{"Name": n, "Value": g.spell(g.word(values...))}
		isList := strings.HasSuffix(n, "policy") || strings.HasSuffix(n, "replicas")
		if value, _ := c["Value"].(string); isList && strings.ContainsAny(value, " \t") {
			g.spaced = true
		}
		if incremental {
			c["Op"] = g.odd(g.one(0, 0, 0, 1), 2, 3) // any other stops Kafka's controller
			if op := g.IntN(4); isList && g.spaced { // Kafka appends and subtracts elements with their spaces
				c["Op"] = op % 2
			} else if isList {
				c["Op"] = op
			}
		}
		return c
	})
}

// resource returns one whose configuration a request may change.
func (g *gen) resource() object {
	return object{"ResourceType": g.odd(topicResource, 0, 1, 64), "ResourceName": g.odd(g.one("$c", "$c", "$c", "$z"), "", "$t?")}
}

func describeConfigs(g *gen) {
	resources := distinct(g, func() string { return g.odd(g.one("$c", "$c", "$t", "$z"), "", "$t?").(string) }, func(name string) any {
		return object{"ResourceType": g.odd(topicResource, 0, 1, 64), "ResourceName": name, "ConfigNames": g.orNull(some(g, g.configName))}
	})
	more := object{"ignore": []any{"Documentation", "IsDefault"}} // only version 0 has the latter, and Kafka does not have that
	if g.percent(10) {
		resources = []any{object{"ResourceType": brokerResource, "ResourceName": g.one("1", "1", "2", "x"), "ConfigNames": []any{"num.partitions"}}}
	}
	g.ask("DescribeConfigs", object{"Resources": resources, "IncludeSynonyms": g.flag(), "IncludeDocumentation": g.percent(10)}, more)
}

// checkConfigs compares the configurations that a request has named.
func (g *gen) checkConfigs(resources []any) {
	names := []any{"cleanup.policy", "retention.ms"}
	for _, r := range resources {
		for _, c := range elements(r, "Configs") {
			if name := at(c, "Name"); !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	g.administrator().send("DescribeConfigs", 4, object{"Resources": []any{object{"ResourceType": topicResource, "ResourceName": "$c", "ConfigNames": names}}})
}

func alterConfigs(g *gen) { g.alter("AlterConfigs") }

func incrementalAlterConfigs(g *gen) { g.alter("IncrementalAlterConfigs") }

func (g *gen) alter(api string) {
	var resources []any
	for range g.odd(1, 0, 2, 2).(int) {
		r := g.resource()
		r["Configs"] = g.configs(g.configName, api == "IncrementalAlterConfigs")
		resources = append(resources, r)
	}
	if api == "AlterConfigs" { // Kafka may not answer it if a resource is named twice, or a value is null
		resources = slices.CompactFunc(resources, func(a, b any) bool { return at(a, "ResourceName") == at(b, "ResourceName") })
		for _, r := range resources {
			r.(object)["Configs"] = slices.DeleteFunc(elements(r, "Configs"), func(c any) bool { return at(c, "Value") == nil })
		}
	}
	g.ask(api, object{"Resources": resources, "ValidateOnly": g.percent(15)})
	g.checkConfigs(resources)
}

// alterLimits changes a configuration that decides what becomes of a produced batch.
func alterLimits(g *gen) {
	name, value, _ := strings.Cut(g.word("max.message.bytes=200", "max.message.bytes=100", "message.timestamp.type=LogAppendTime",
		"cleanup.policy=compact", "message.timestamp.before.max.ms=3600000", "message.timestamp.after.max.ms=86400000", "min.insync.replicas=2"), "=")
	if value == "LogAppendTime" {
		g.trial.appendTime = true
	}
	config := object{"Name": name, "Value": value, "Op": g.one(0, 0, 1)}
	g.ask("IncrementalAlterConfigs", object{"Resources": []any{object{"ResourceType": topicResource, "ResourceName": g.one("$t", "$u"), "Configs": []any{config}}}})
}

func listConfigResources(g *gen) {
	types := some(g, func() int { return g.odd(g.one(topicResource, brokerResource), 0, 1, 8, 16, 64).(int) })
	if len(types) == 0 { // all types: that would have the groups of other sequences
		types = []any{topicResource}
	}
	g.ask("ListConfigResources", object{"ResourceTypes": types}, mine)
}
