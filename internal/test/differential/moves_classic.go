package differential

import (
	"maps"
	"reflect"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var classicMoves = family{joinGroup, joinGroup, syncGroup, syncGroup, heartbeat}

// States of a classic group.
const (
	preparing  = "PreparingRebalance"
	completing = "CompletingRebalance"
)

// joinGroup lets a classic member join, for the first time or again. If the other member has to
// join too it does, so that no request waits beyond the move.
func joinGroup(g *gen) {
	m, version := g.member(), g.version("JoinGroup")
	if m.consumer {
		return
	}
	request := g.joinRequest(m, version)
	if request["InstanceID"] != nil {
		version = max(version, 5)
	}
	g.changeProtocol(false)
	g.classics = true
	if g.trial.groupState() == preparing && g.other(m) != nil { // no answer would show whether the broker has parked the request
		g.administrator().finishRebalance()
		return
	}
	answer := g.join(m, version, request)
	if code(answer) == errorcode.MemberIDRequired {
		request = maps.Clone(request)
		request["MemberID"] = at(answer, "MemberID")
		g.join(m, version, request)
	}
}

func (g *gen) joinRequest(m *member, version int) object {
	subscription := object{"subscribe": g.firstSubscription()}
	protocol := func(name string) any { return object{"Name": name, "Metadata": subscription} }
	request := object{
		"Group": g.odd("$g", "$g", ""), "SessionTimeoutMillis": g.odd(long, long, 1, 10*long), "RebalanceTimeoutMillis": long,
		"MemberID": g.odd(m.id, m.id, "$stranger"), "InstanceID": m.instance, "ProtocolType": g.odd("consumer", "consumer", "other", ""),
		"Protocols": g.odd(g.one([]any{protocol("range")}, []any{protocol("range"), protocol("sticky")}), []any{}, []any{protocol("sticky")}),
	}
	static, restarts, same := g.percent(30), g.percent(40), g.flag()
	if m.id == nil && m.instance == nil && static && version >= 5 {
		request["InstanceID"] = "$instance" + m.name
	}
	if m.instance != nil && restarts {
		request["MemberID"] = ""
	}
	if m.joined != nil && same {
		request["Protocols"] = m.joined["Protocols"]
	}
	return request
}

// other returns the other member if it is a classic one, or nil.
func (g *gen) other(m *member) *member {
	for i := range g.members {
		if o := &g.members[i]; o != m && o.joined != nil {
			return o
		}
	}
	return nil
}

// join sends a JoinGroup and returns its answer.
func (g *gen) join(m *member, version int, request object) any {
	other := g.other(m)
	if other == nil {
		return m.learnJoin(request, g.send("JoinGroup", version, request, object{"on": m.name}))
	}
	g.send("JoinGroup", version, request, object{"on": m.name, "async": true})
	if a := g.administrator(); g.trial.parked(g.receiving(m.name)) {
		a.send("DescribeGroups", 5, object{"Groups": []any{"$g"}}, g.described(), object{"until": object{"Groups": []any{object{"State": preparing}}}})
		between := family{heartbeat, commitOffsets, listGroups, deleteGroups, fetchOffsets}
		between[g.IntN(len(between))](a)
		a.rejoin(other)
		other.learnJoin(other.joined, a.receive(other.name))
	}
	return m.learnJoin(request, g.receive(m.name))
}

// rejoin sends the last JoinGroup of a member again, without waiting.
func (g *gen) rejoin(m *member) {
	request := maps.Clone(m.joined)
	request["MemberID"] = m.id
	g.send("JoinGroup", 5, request, object{"on": m.name, "async": true})
}

// finishRebalance lets all classic members join again.
func (g *gen) finishRebalance() {
	var joining []*member
	for i := range g.members {
		if m := &g.members[i]; m.joined != nil {
			joining = append(joining, m)
			g.rejoin(m)
		}
	}
	for _, m := range joining {
		m.learnJoin(m.joined, g.receive(m.name))
	}
}

func (m *member) learnJoin(request object, answer any) any {
	if code(answer) == errorcode.None {
		changed := m.changed || !reflect.DeepEqual(request["Protocols"], m.joined["Protocols"])
		m.changed = changed && at(answer, "Generation") == m.epoch
		m.id, m.instance, m.joined = at(answer, "MemberID"), request["InstanceID"], request
		m.leads = at(answer, "LeaderID") == m.id
		m.advance(at(answer, "Generation"))
	}
	return answer
}

// syncGroup lets a member ask for its assignment. A follower may have to wait for the leader,
// which then asks too.
func syncGroup(g *gen) {
	m := g.member()
	var assignments []any
	for i := range g.members {
		if id := g.members[i].id; g.percent(90) && id != nil {
			assignments = append(assignments, object{"MemberID": id, "MemberAssignment": object{"assign": object{"$t": []any{i}}}})
		}
	}
	request := m.request(g, object{
		"Group": g.ownGroup(), "GroupAssignment": assignments, "ProtocolType": g.odd("consumer", nil, "other"), "Protocol": g.odd("range", nil, "other"),
	})
	leader := g.other(m)
	if g.trial.groupState() != completing || leader == nil || !leader.leads {
		g.ask("SyncGroup", request)
		return
	}
	g.ask("SyncGroup", request, object{"on": m.name, "async": true})
	g.administrator().send("SyncGroup", 3, object{"Group": "$g", "MemberID": leader.id, "Generation": leader.epoch, "GroupAssignment": assignments})
	g.receive(m.name)
}

func heartbeat(g *gen) { g.ask("Heartbeat", g.member().request(g, object{"Group": g.ownGroup()})) }
