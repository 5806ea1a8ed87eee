package differential

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var (
	// shareMoves are those of the members and the administrators of the share group $g.
	shareMoves = family{shareHeartbeat, shareHeartbeat, shareHeartbeat, shareLeave, shareLeave, describeShares, describeShareOffsets,
		alterShareOffsets, deleteShareOffsets, alterGroupConfigs}
	// besideShares are the moves of other groups and of topics that meet a share group.
	besideShares = family{describeGroups, describeConsumers, listShares, fetchOffsets, commitBesideShares, deleteShares, growTopic, renewTopic}

	// topicIDMoves commit and fetch offsets while their topic is replaced.
	topicIDMoves = slices.Concat(offsetMoves, offsetMoves, family{recreateTopic, consumerHeartbeat, consumerHeartbeat,
		commitInTransaction, commitInTransaction, commitInTransaction, endTransaction})

	shareThemes = map[string]family{
		"deliveries":          slices.Concat(deliveryMoves, family{describeShareOffsets}),
		"aborts":              slices.Concat(deliveryMoves, family{enqueueInTransaction, enqueueInTransaction, endEnqueuing, endEnqueuing}),
		"log start":           slices.Concat(deliveryMoves, family{trimQueue}),
		"share groups":        slices.Concat(shareMoves, shareMoves, besideShares, family{enqueue, shareFetch, shareAcknowledge}),
		"share users":         slices.Concat(shareMoves, deliveryMoves),
		"topic ids":           topicIDMoves,
		"topic ids and users": topicIDMoves,
		"new versions":        {apiVersions, listOffsets, produce, describeLogDirs, commitOffsets, deleteGroups},
		"queues":              slices.Concat(shareMoves, besideShares, deliveryMoves, deliveryMoves),
	}
	shareThemeNames = slices.Sorted(maps.Keys(shareThemes))
)

// newShareSequence returns the sequence of a seed for share groups or for new versions.
func newShareSequence(seed uint64) sequence {
	r := rand.New(rand.NewPCG(seed, 2))
	s := sequence{seed: seed, theme: shareThemeNames[seed%uint64(len(shareThemeNames))], members: 1 + r.IntN(2)}
	s.add(r, family{configureShares}, 1)
	s.add(r, family{enqueue}, 2)
	if !strings.HasSuffix(s.theme, "users") {
		s.add(r, shareThemes[s.theme], 2*sequenceMoves)
		return s
	}
	for range 4 {
		s.add(r, family{grant}, 1+r.IntN(2))
		s.add(r, shareThemes[s.theme], sequenceMoves/2)
		for i := len(s.moves) - sequenceMoves/2; i < len(s.moves); i++ {
			if r.IntN(4) > 0 {
				s.moves[i].user = users[0]
			}
		}
	}
	return s
}

// shareModel is what a sequence has learnt about the share group $g.
type shareModel struct {
	workers [2]worker
	loaded  map[place]bool // in Kafka's memory
	batches []any          // the base offsets in $t-0
	fromEnd bool           // share.auto.offset.reset is latest
	narrow  bool           // the group has few locks, and gets large batches

	cuttable bool // a transaction has written a batch with several records
}

// worker is a member of the share group. The brokers let it fetch without being one.
type worker struct {
	name    string
	topics  []any          // that it subscribes to; nil: it is no member
	epoch   int            // of its next request in the session; 0: it has none
	session map[place]bool // its partitions
	read    map[place]bool // those in which it has acquired records during the session
	held    []held
}

func (w *worker) id() string { return "$" + w.name }

func (g *gen) worker() *worker {
	i := g.IntN(2) % len(g.members)
	w := &g.shares.workers[i]
	if w.name == "" {
		w.name, w.read = fmt.Sprint("m", i), map[place]bool{}
	}
	return w
}

const groupResource = 32

// configureShares sets the configurations that decide about deliveries. No lock expires during a sequence.
func configureShares(g *gen) {
	g.shares.fromEnd, g.shares.narrow = g.percent(20), g.percent(25)
	var configs []any
	set := func(name string, value any) {
		configs = append(configs, object{"Name": name, "Value": fmt.Sprint(value)})
	}
	set("share.record.lock.duration.ms", 60_000)
	set("share.delivery.count.limit", g.one(2, 3, 4, 5, 6))
	set("share.isolation.level", g.word("read_committed", "read_uncommitted"))
	set("share.renew.acknowledge.enable", g.percent(80))
	if !g.shares.fromEnd {
		set("share.auto.offset.reset", "earliest")
	}
	if g.shares.narrow {
		set("share.partition.max.record.locks", 100)
	}
	g.send("IncrementalAlterConfigs", 1, object{"Resources": []any{object{"ResourceType": groupResource, "ResourceName": "$g", "Configs": configs}}})
}

// groupConfigValues has values for each configuration of share groups, valid ones and others.
var groupConfigValues = map[string][]string{
	"share.record.lock.duration.ms": {"14999", "15000", "60000", "60001", "x"}, "share.delivery.count.limit": {"1", "2", "10", "11"},
	"share.partition.max.record.locks": {"99", "100", "4000", "4001"}, "share.session.timeout.ms": {"44999", "45000", "60000", "60001"},
	"share.heartbeat.interval.ms": {"4999", "5000", "15000", "15001"}, "share.renew.acknowledge.enable": {"true", "False", "no"},
	"share.isolation.level": {"read_committed", "read_uncommitted", "READ_COMMITTED", ""},
	"share.auto.offset.reset": {"earliest", "latest", "none", "by_duration:PT1H", "by_duration:P1DT1.5S", "by_duration:", "by_duration:-PT1H",
		"by_duration:1h", "Earliest"},
	"errors.deadletterqueue.topic.name": {"", "dlq.a", "a", "__a"}, "errors.deadletterqueue.copy.record.enable": {"true", "false", "1"},
}

// alterGroupConfigs changes a configuration of a group that has no members.
func alterGroupConfigs(g *gen) {
	name := g.word(slices.Sorted(maps.Keys(groupConfigValues))...)
	config := object{"Name": name, "Value": g.word(groupConfigValues[name]...), "Op": g.odd(0, 1)}
	g.ask("IncrementalAlterConfigs", object{"Resources": []any{object{"ResourceType": groupResource, "ResourceName": "$other", "Configs": []any{config}}}})
	g.send("DescribeConfigs", 4, object{"Resources": []any{object{"ResourceType": groupResource, "ResourceName": "$other", "ConfigNames": []any{name}}}})
}

// assigned returns what is not compared in an assignment. Which of two members gets a partition is not specified.
func (g *gen) assigned(more ...any) object {
	if len(g.members) > 1 {
		more = append(more, "Assignment")
	}
	return object{"ignore": more}
}

// shareHeartbeat lets a member join, change its subscription or show that it lives.
func shareHeartbeat(g *gen) {
	w := g.worker()
	request := object{"GroupID": g.odd("$g", "$o", ""), "MemberID": g.odd(w.id(), ""), "RackID": g.odd(nil, "rack", "")}
	if w.topics == nil || g.percent(10) {
		request["MemberEpoch"], request["SubscribedTopicNames"] = g.odd(0, 1000, -2), g.odd(g.subscription(), nil)
	} else if request["MemberEpoch"] = g.odd(w.latestEpoch(), 1000, -2); g.flag() {
		request["SubscribedTopicNames"] = g.subscription()
	}
	g.heartbeat(w, request)
}

// latestEpoch returns the variable of the member's epoch. Kafka goes through more epochs than oncelog.
func (w *worker) latestEpoch() string { return "$latest" + w.name }

// heartbeat sends a heartbeat, and then another one for the assignment, which Kafka has only after it has
// initialized the partitions.
func (g *gen) heartbeat(w *worker, request object) {
	on := object{"on": w.name}
	if request["GroupID"] != "$g" {
		on["on"] = "other"
	}
	answer := g.send("ShareGroupHeartbeat", 1, request, on, object{"ignore": []any{"Assignment"}})
	if code(answer) != errorcode.None {
		return
	}
	if request["GroupID"] != "$g" {
		g.trial.ended = true // The model has only one share group.
		return
	}
	if topics, _ := request["SubscribedTopicNames"].([]any); topics != nil {
		w.topics = topics
	}
	g.awaitInitialized(slices.Concat(g.shares.workers[0].topics, g.shares.workers[1].topics))
	g.administrator().send("ShareGroupHeartbeat", 1,
		object{"GroupID": "$g", "MemberID": w.id(), "MemberEpoch": w.latestEpoch(), "SubscribedTopicNames": w.topics}, on, g.assigned())
}

func shareLeave(g *gen) {
	w := g.worker()
	request := object{"GroupID": g.odd("$g", "$none"), "MemberID": g.odd(w.id(), "$stranger"), "MemberEpoch": -1}
	if code(g.send("ShareGroupHeartbeat", 1, request)) == errorcode.None {
		w.topics = nil
	}
}

// makeIdle closes the sessions of the share group, and mostly lets its members leave.
func (g *gen) makeIdle() {
	g.unload()
	for i, stay := 0, g.percent(15); i < len(g.shares.workers) && !stay; i++ {
		if w := &g.shares.workers[i]; w.topics != nil {
			g.administrator().send("ShareGroupHeartbeat", 1, object{"GroupID": "$g", "MemberID": w.id(), "MemberEpoch": -1})
			w.topics = nil
		}
	}
}

func (g *gen) shareGroup() string { return g.odd("$g", "$o", "$none", "").(string) }

func describeShares(g *gen) {
	g.ask("ShareGroupDescribe", object{"GroupIDs": some(g, g.shareGroup), "IncludeAuthorizedOperations": g.flag()},
		g.assigned("GroupEpoch", "AssignmentEpoch", "MemberEpoch"))
}

func listShares(g *gen) {
	g.ask("ListGroups", object{"TypesFilter": g.one(nil, []any{"share"}, []any{"Share", "classic"}), "StatesFilter": g.one(nil, nil, []any{"Empty"}, []any{"stable"})})
}

func describeShareOffsets(g *gen) {
	// Kafka takes half a minute to answer for a partition that its topic does not have.
	named := func(name string) any { return object{"Topic": name, "Partitions": []any{0}} }
	groups := distinct(g, g.shareGroup, func(name string) any {
		return object{"GroupID": name, "Topics": g.one(nil, distinct(g, g.topic, named))}
	})
	g.ask("DescribeShareGroupOffsets", object{"Groups": groups})
}

func alterShareOffsets(g *gen) {
	g.makeIdle()
	start := func(index int) any { return object{"Partition": index, "StartOffset": g.odd(0, -1)} }
	list := []any{object{"Topic": "$t", "Partitions": []any{start(0), start(1)}[:1+g.IntN(2)]}}
	if other := g.word("$u", "$w"); g.flag() {
		list = append(list, object{"Topic": other, "Partitions": []any{start(0)}})
	}
	answer := g.ask("AlterShareGroupOffsets", object{"GroupID": g.odd("$g", "$o", ""), "Topics": list})
	if code(answer) == errorcode.None && code(answer, "Topics", 0, "Partitions", 0) != errorcode.None {
		g.trial.endAt("Kafka creates a share group even if it sets no offset")
	}
}

func deleteShareOffsets(g *gen) {
	g.makeIdle()
	g.ask("DeleteShareGroupOffsets", object{"GroupID": g.shareGroup(), "Topics": distinct(g, g.topic, func(name string) any { return object{"Topic": name} })})
}

func deleteShares(g *gen) {
	g.makeIdle()
	g.ask("DeleteGroups", object{"Groups": some(g, g.shareGroup)})
}

// commitBesideShares commits an offset, which makes a new group a consumer group.
func commitBesideShares(g *gen) {
	offsets := []any{object{"Topic": "$t", "Partitions": []any{object{"Partition": 0, "Offset": 1}}}}
	g.send("OffsetCommit", 8, object{"Group": g.one("$o", "$o", "$g"), "Generation": -1, "Topics": offsets})
}

// growTopic adds a partition. Kafka's group notices that at the next heartbeat.
func growTopic(g *gen) {
	g.send("CreatePartitions", 3, object{"Topics": []any{object{"Topic": "$u", "Count": 2}}, "TimeoutMillis": timeout})
	g.send("Produce", 11, object{"Acks": -1, "TimeoutMillis": timeout,
		"Topics": []any{object{"Topic": "$u", "Partitions": []any{object{"Partition": 1, "Records": []any{object{"records": 2}}}}}}})
	g.refresh()
}

// renewTopic deletes a topic and creates it again.
func renewTopic(g *gen) {
	g.unload()
	g.send("DeleteTopics", 5, object{"TopicNames": []any{"$u"}, "TimeoutMillis": timeout})
	g.send("CreateTopics", 5, object{"Topics": []any{object{"Topic": "$u", "NumPartitions": 1, "ReplicationFactor": 1}}, "TimeoutMillis": timeout},
		object{"ignore": []any{"Configs"}})
	g.learnTopics()
	g.refresh()
}

// refresh sends a heartbeat for each member.
func (g *gen) refresh() {
	for i := range g.shares.workers {
		if w := &g.shares.workers[i]; w.topics != nil {
			g.heartbeat(w, object{"GroupID": "$g", "MemberID": w.id(), "MemberEpoch": w.latestEpoch()})
		}
	}
}
