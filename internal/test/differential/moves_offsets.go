package differential

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var offsetMoves = family{commitOffsets, commitOffsets, fetchOffsets, fetchOffsets, deleteOffsets}

// The first versions that name topics by id.
const (
	offsetsByID    = 10 // of OffsetCommit and OffsetFetch
	txnOffsetsByID = 6
)

// group returns the id of a group: $g may have members, $o has only offsets.
func (g *gen) group() string { return g.odd(g.one("$g", "$g", "$o"), "$none", "$none", "").(string) }

// committer returns the fields of a commit that say who commits.
func (g *gen) committer(group string) object {
	if m := g.member(); g.percent(85) && group == "$g" && m.id != nil || g.percent(5) {
		request := m.request(g, object{"Group": group})
		if request["Generation"] == -1 {
			g.anchor(group)
		}
		isEarlier := m.previous != nil && request["Generation"] == m.previous
		if isEarlier && g.consumers && !g.trial.run.Shares { // see commit-with-earlier-epoch
			request["Generation"] = 1000
		}
		return request
	}
	g.anchor(group)
	return object{"Group": group, "Generation": -1}
}

var anchorOffsets = []any{object{"Topic": "$c", "Partitions": []any{object{"Partition": 0, "Offset": 1}}}}

// anchor gives a group an offset that no move deletes. A group that never had members and has no
// offsets is gone in oncelog, and stays for some minutes in Kafka.
func (g *gen) anchor(group string) {
	if g.anchored[group] {
		return
	}
	a := g.administrator()
	a.queue = nil
	answer := a.send("OffsetCommit", 8, object{"Group": group, "Generation": -1, "Topics": anchorOffsets})
	g.anchored[group] = code(answer, "Topics", 0, "Partitions", 0) == errorcode.None
}

// offsetTopics is byTopic, in which an id is now and then zero or that of a deleted topic.
func (g *gen) offsetTopics(byID bool, partition func(topic string, index int) any) []any {
	list := g.byTopic(byID, partition)
	if byID && len(list) > 0 && g.percent(25) {
		list[0].(object)["TopicID"] = g.one(nil, g.deletedID, g.deletedID)
	}
	return list
}

// recreateTopic deletes a topic and creates it again.
func recreateTopic(g *gen) {
	a := g.administrator()
	a.deletedID = a.topicID("$u")
	a.send("DeleteTopics", 5, object{"TopicNames": []any{"$u"}, "TimeoutMillis": timeout})
	a.send("CreateTopics", 5, object{"Topics": []any{object{"Topic": "$u", "NumPartitions": 1, "ReplicationFactor": 1}}, "TimeoutMillis": timeout},
		object{"ignore": []any{"Configs"}})
	a.learnTopics()
}

func (g *gen) offsets(byID bool) []any {
	return g.offsetTopics(byID, func(_ string, i int) any {
		return object{"Partition": i, "Offset": g.odd(g.IntN(100), 0, 0, 0, 1<<31, 1<<62, -1, -2), "LeaderEpoch": g.one(-1, 0, 7),
			"Metadata": g.odd(g.one(nil, "", "note"), "é", "é", strings.Repeat("m", 4097))}
	})
}

func commitOffsets(g *gen) {
	request := g.committer(g.group())
	version := g.version("OffsetCommit")
	request["Topics"], request["RetentionTimeMillis"] = g.offsets(version >= offsetsByID), g.one(-1, 100*long)
	g.send("OffsetCommit", version, request)
}

func fetchOffsets(g *gen) {
	version := g.version("OffsetFetch")
	of := func(group string) any {
		topics := g.offsetTopics(version >= offsetsByID, func(_ string, i int) any { return i })
		r := object{"Group": group, "Topics": g.orNull(topics)}
		if m := g.member(); g.percent(30) && version >= 9 {
			r["MemberID"], r["MemberEpoch"] = m.identity(g)
		}
		return r
	}
	request := of(g.group()).(object)
	if version >= 8 {
		request = object{"Groups": distinct(g, g.group, of)}
	}
	request["RequireStable"] = g.flag()
	g.send("OffsetFetch", version, request)
}

func deleteOffsets(g *gen) {
	changed := slices.ContainsFunc(g.members, func(m member) bool { return m.changed })
	if changed || g.trial.groupState() == preparing { // see delete-offsets-of-replaced-member
		return
	}
	g.ask("OffsetDelete", object{"Group": g.group(), "Topics": g.byTopic(false, func(_ string, i int) any { return object{"Partition": i} })})
}
