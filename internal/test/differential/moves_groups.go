package differential

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var (
	groupMoves    = family{describeGroups, describeConsumers, listGroups, deleteGroups, leaveGroup}
	consumerMoves = family{consumerHeartbeat, consumerHeartbeat, consumerHeartbeat, consumerHeartbeat, consumerLeave}
)

// member is what a member of the group $g knows of itself. The group has at most two, because
// with more Kafka's choice of a leader depends on the hashes of their ids.
type member struct {
	name     string // of its connection
	id       any    // nil: it is no member
	instance any    // nil: it is not static
	consumer bool   // it has the protocol of KIP-848
	epoch    any    // or generation
	previous any    // the epoch before
	owned    any    // the partitions of a consumer
	pending  bool   // it has not yet acknowledged these partitions
	joined   object // the last JoinGroup of a classic member that succeeded
	leads    bool   // it is the leader of a classic group
	changed  bool   // it has joined with other protocols, and that began no generation
}

func (g *gen) member() *member {
	i := g.IntN(2) % len(g.members)
	g.members[i].name = fmt.Sprint("m", i)
	return &g.members[i]
}

// identity returns the member id and the epoch for a request, now and then wrong ones.
func (m *member) identity(g *gen) (id, epoch any) {
	id, epoch = m.id, m.epoch
	if id == nil {
		id = "$stranger"
	}
	if epoch == nil {
		epoch = 1
	}
	return g.odd(id, "", "$stranger"), g.odd(epoch, m.previous, m.previous, 1000, -1)
}

// request returns a request of the classic protocol with the member's identity, and more fields.
func (m *member) request(g *gen, fields object) object {
	fields["MemberID"], fields["Generation"] = m.identity(g)
	fields["InstanceID"] = g.odd(m.instance, nil, "$otherInstance")
	return fields
}

func (m *member) advance(epoch any) {
	if epoch != m.epoch {
		m.previous, m.epoch = m.epoch, epoch
	}
}

// leave forgets the membership.
func (m *member) leave() { *m = member{name: m.name} }

// changeProtocol deletes the group if it is empty and gets a member of the other protocol. Kafka
// would begin its epochs again, and oncelog would go on counting, so that no former member
// has a current epoch.
func (g *gen) changeProtocol(consumers bool) {
	if (consumers && g.classics || !consumers && g.consumers) && !slices.ContainsFunc(g.members, func(m member) bool { return m.id != nil }) {
		g.learnDeleted(g.administrator().send("DeleteGroups", 2, object{"Groups": []any{"$g"}}))
	}
}

// ownGroup returns the id of the group with members, now and then another one.
func (g *gen) ownGroup() any { return g.odd("$g", "$g", "$none", "") }

func describeGroups(g *gen) {
	g.ask("DescribeGroups", object{"Groups": some(g, g.group), "IncludeAuthorizedOperations": g.flag()}, g.described())
}

// described returns what is not compared in a DescribeGroups. When a group goes back to the
// classic protocol, Kafka shows what its members shall get, and oncelog what they have.
func (g *gen) described() object {
	if g.consumers && g.classics {
		return object{"ignore": []any{"MemberAssignment"}}
	}
	return nil
}

func describeConsumers(g *gen) {
	g.ask("ConsumerGroupDescribe", object{"Groups": some(g, g.group), "IncludeAuthorizedOperations": g.flag()})
}

func listGroups(g *gen) {
	request := object{}
	if g.flag() {
		request["StatesFilter"] = some(g, func() any {
			return g.odd(g.one("Stable", "Empty", "CompletingRebalance", "PreparingRebalance", "Reconciling"), "stable", " EMPTY ", "other", "")
		})
	}
	if g.percent(30) {
		request["TypesFilter"] = some(g, func() any { return g.odd(g.one("classic", "consumer", "Classic", "Consumer"), "share", "other", "") })
	}
	g.ask("ListGroups", request)
}

func deleteGroups(g *gen) {
	g.learnDeleted(g.ask("DeleteGroups", object{"Groups": some(g, g.group)}))
}

// learnDeleted forgets the groups that an answer has deleted. One that an ongoing transaction may
// have written to gets an offset, because oncelog knows it until the transaction ends.
func (g *gen) learnDeleted(answer any) {
	for _, e := range elements(answer, "Groups") {
		if code(e) != errorcode.None {
			continue
		}
		name, _ := at(e, "Group").(string)
		if g.anchored[name] = false; g.trial.ongoing() {
			g.anchor(name)
		}
		if name == "$g" {
			g.consumers, g.classics = false, false
		}
	}
}

// leaveGroup lets a member leave, or removes it as an administrator does.
func leaveGroup(g *gen) {
	m, version := g.member(), g.version("LeaveGroup")
	id, _ := m.identity(g)
	request := object{"Group": g.ownGroup(), "MemberID": id}
	if version >= 3 {
		leaving := object{"MemberID": id, "InstanceID": g.odd(m.instance, nil, "$otherInstance"), "Reason": g.one(nil, "done")}
		if g.flag() && m.instance != nil {
			leaving["MemberID"] = ""
		}
		request = object{"Group": request["Group"], "Members": g.odd([]any{leaving}, []any{}, []any{leaving, object{"MemberID": "$stranger"}})}
	}
	answer := g.send("LeaveGroup", version, request)
	if code(answer) == errorcode.None && (version < 3 || slices.ContainsFunc(elements(answer, "Members"), func(e any) bool { return code(e) == errorcode.None })) {
		m.leave()
	}
}

func (g *gen) subscription() []any {
	return g.one([]any{"$t"}, []any{"$t"}, []any{"$t", "$u"}, []any{"$u", "$w"}, []any{}).([]any)
}

// firstSubscription returns that of a member that joins. Beside another member it is not empty,
// because Kafka then begins no epoch.
func (g *gen) firstSubscription() []any {
	if topics := g.subscription(); len(topics) > 0 || len(g.members) == 1 {
		return topics
	}
	return []any{"$u"}
}

// assignor returns the name of one. Two members use "range": what "uniform" gives to which
// member is not specified.
func (g *gen) assignor() any {
	if name := g.odd(g.one(nil, "uniform", "range"), "other"); len(g.members) == 1 || name == "other" {
		return name
	}
	return "range"
}

// consumerHeartbeat lets a member of KIP-848 join, acknowledge its partitions or change what it
// subscribes to.
func consumerHeartbeat(g *gen) {
	m, version := g.member(), g.version("ConsumerGroupHeartbeat")
	if m.id != nil && !m.consumer {
		return
	}
	if g.classics && slices.Contains([]string{preparing, completing}, g.trial.groupState()) {
		return // the brokers differ in which partitions classic members have during a rebalance
	}
	request := object{"Group": g.ownGroup()}
	request["MemberID"], request["MemberEpoch"] = m.identity(g)
	if request["MemberEpoch"] == nil || request["MemberEpoch"] == -1 { // which would join or leave
		request["MemberEpoch"] = 1000
	}
	switch again := g.percent(8); {
	case m.id == nil || again:
		g.changeProtocol(true)
		g.consumerJoin(m, request, version)
	case g.percent(25) && !(m.pending && g.trial.run.Shares): // see subscription-while-revoking
		request["SubscribedTopicNames"] = g.subscription()
	case g.percent(80):
		request["Topics"] = m.owned
	}
	answer := g.send("ConsumerGroupHeartbeat", version, request)
	if code(answer) != errorcode.None || request["Group"] != "$g" {
		return
	}
	if request["MemberEpoch"] == 0 {
		m.id, m.instance, m.consumer, m.owned = at(answer, "MemberID"), request["InstanceID"], true, []any{}
		g.consumers = true
	}
	if request["Topics"] != nil {
		m.pending = false
	}
	if m.advance(at(answer, "MemberEpoch")); at(answer, "Assignment") != nil {
		m.owned = append([]any{}, elements(answer, "Assignment", "Topics")...)
		m.pending = true
	}
}

// consumerJoin makes a heartbeat the first one of a member.
func (g *gen) consumerJoin(m *member, request object, version int) {
	request["Group"], request["MemberEpoch"], request["MemberID"], request["InstanceID"] = g.odd("$g", "$g", ""), 0, m.id, m.instance
	if static, unnamed := g.percent(30), g.flag(); m.id == nil {
		request["MemberID"] = "$" + m.name + g.word("a", "b")
		if static && m.instance == nil {
			request["InstanceID"] = "$instance" + m.name
		}
		if unnamed && version == 0 && len(g.members) == 1 { // the order of ids that the broker makes up is random
			request["MemberID"] = ""
		}
	}
	request["RebalanceTimeoutMillis"], request["ServerAssignor"] = g.odd(long, long, -1), g.assignor()
	request["SubscribedTopicNames"], request["Topics"] = g.odd(g.firstSubscription(), []any{"$t"}, nil), g.odd([]any{}, []any{}, nil)
	request["RackID"] = g.odd(nil, "rack", "rack", "")
	if g.percent(4) { // Kafka resolves valid expressions in the background, at a time that no answer shows
		request["SubscribedTopicRegex"] = g.one("(", "")
	}
}

// consumerLeave lets a member leave: for good, or a static one for a while.
func consumerLeave(g *gen) {
	m := g.member()
	id, _ := m.identity(g)
	epoch := g.odd(g.one(-1, -2), -3)
	answer := g.ask("ConsumerGroupHeartbeat", object{"Group": g.ownGroup(), "MemberID": id, "MemberEpoch": epoch, "InstanceID": m.instance})
	if code(answer) != errorcode.None {
		return
	}
	instance := m.instance
	if m.leave(); epoch == -2 {
		m.instance = instance
	}
}
