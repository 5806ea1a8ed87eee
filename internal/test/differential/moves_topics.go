package differential

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var topicMoves = family{metadata, metadata, metadata, describePartitions, createTopics, createTopics, deleteTopics, createPartitions}

func metadata(g *gen) {
	version := g.version("Metadata")
	byID := version >= 10 && g.flag()
	list := distinct(g, g.topic, func(name string) any {
		if byID != (version >= 10 && g.percent(7)) {
			return object{"TopicID": g.topicID(name), "Topic": g.one(nil, "", g.odd("", name, "$u"))}
		}
		return object{"Topic": name}
	})
	request := object{"Topics": g.orNull(list), "IncludeClusterAuthorizedOperations": g.flag(), "IncludeTopicAuthorizedOperations": g.flag()}
	more, creates := object{}, version < 4 || g.percent(20)
	if len(elements(request, "Topics")) == 0 {
		more["mine"] = true
	}
	if creates { // Kafka creates topics in the background
		request["AllowAutoTopicCreation"] = true
		more["retry"], more["within"] = []any{errorcode.UnknownTopicOrPartition, leaderNotAvailable}, 10_000
	}
	g.send("Metadata", version, request, more)
}

const leaderNotAvailable = 5

// learnTopics finds out the ids of the topics, and with that compares which exist.
func (g *gen) learnTopics() {
	for _, t := range elements(g.administrator().send("Metadata", 12, object{}, mine), "Topics") {
		g.topicIDs[at(t, "Topic").(string)] = at(t, "TopicID")
	}
}

func describePartitions(g *gen) {
	request := object{
		"Topics":                 distinct(g, g.topic, func(name string) any { return object{"Topic": name} }),
		"ResponsePartitionLimit": g.odd(g.one(2000, 1, 2, 3), 0, -1),
	}
	if g.percent(30) {
		request["Cursor"] = object{"Topic": g.topic(), "Partition": g.partition()}
	}
	more := object{}
	if len(elements(request, "Topics")) == 0 { // all topics, also those of other sequences
		request["ResponsePartitionLimit"], more = 2000, mine
	}
	g.ask("DescribeTopicPartitions", request, more)
}

func createTopics(g *gen) {
	list := g.list(func() any {
		name := g.odd(g.one("$w", "$w", "$x.y", "$x_y", "$t", "$z"), "", ".", "$a b", "$é", "$l"+strings.Repeat("-", 241), "$l"+strings.Repeat("-", 242))
		t := object{"Topic": name, "NumPartitions": g.odd(g.one(1, 2, -1), 0, -2), "ReplicationFactor": g.odd(g.one(1, -1), 0, 2, -2)}
		if g.percent(20) {
			index := -1
			t["NumPartitions"], t["ReplicationFactor"] = g.odd(-1, 1), g.odd(-1, 1)
			t["ReplicaAssignment"] = g.list(func() any {
				index++
				return object{"Partition": g.odd(index, 0, 5, -1), "Replicas": g.replicas()}
			})
		}
		if name == "$z" { // which gets no records
			t["Configs"] = g.configs(g.configName, false)
		}
		return t
	})
	request, more := object{"Topics": list, "TimeoutMillis": timeout}, object{}
	if g.percent(20) { // Kafka makes up ids, which would take the variables of later topics
		request["ValidateOnly"], more["ignore"] = true, []any{"TopicID"}
	}
	has := func(name string) bool {
		return slices.ContainsFunc(list, func(t any) bool { return at(t, "Topic") == name })
	}
	if has("$x.y") && has("$x_y") { // Kafka makes both
		more["ignore"] = []any{"TopicID"}
	}
	g.ask("CreateTopics", request, more)
	g.learnTopics()
}

func (g *gen) replicas() any { return g.odd([]any{1}, []any{}, []any{2}, []any{1, 1}, []any{-1}) }

func deleteTopics(g *gen) {
	name := func() string { return g.odd(g.one("$u", "$w", "$w", "$z", "$t"), "", "$t?").(string) }
	version, request := g.version("DeleteTopics"), object{"TimeoutMillis": timeout}
	if version < 6 {
		request["TopicNames"] = g.list(func() any { return name() })
	} else {
		request["Topics"] = g.list(func() any {
			n := name()
			return g.odd(g.one(object{"Topic": n}, object{"TopicID": g.topicID(n)}), object{}, object{"Topic": n, "TopicID": g.topicID(n)})
		})
	}
	g.send("DeleteTopics", version, request)
	g.learnTopics()
}

func createPartitions(g *gen) {
	list := g.list(func() any {
		t := object{"Topic": g.topic(), "Count": g.odd(g.one(2, 3, 3, 4), 0, -1, 1)}
		if g.percent(30) {
			t["Assignment"] = g.list(func() any { return object{"Replicas": g.replicas()} })
		}
		return t
	})
	g.ask("CreatePartitions", object{"Topics": list, "ValidateOnly": g.percent(20), "TimeoutMillis": timeout})
	g.learnTopics()
}
