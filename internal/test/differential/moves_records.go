package differential

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/broker/errorcode"
)

var recordMoves = family{produce, produce, produce, produce, fetch, fetch, fetchInSession, listOffsets, listOffsets, deleteRecords,
	offsetForEpoch, describeProducers}

// Versions that name topics by their ids.
const (
	produceByID = 13
	fetchByID   = 13
)

// batch returns the description of a batch without a producer.
func (g *gen) batch() object {
	b := object{"records": 1 + g.IntN(3)}
	if g.flag() {
		b["time"], b["timeStep"] = g.odd(g.time(), "$now+7200000", "$now-7200000", 2000), g.one(0, 1000, -1000)
	}
	if _, ancient := b["time"].(int); ancient {
		g.ancient = true
	}
	if g.percent(2) {
		b["time"], b["timeStep"] = -1, 0
	}
	if g.percent(70) {
		b["key"] = "k"
	}
	if g.percent(10) {
		b["codec"] = g.word("gzip", "snappy", "lz4", "zstd")
	}
	if g.percent(10) {
		b["valueBytes"] = 300
	}
	if g.percent(4) {
		b["damage"] = g.word("crc", "cut", "magic", "control", "count", "baseOffset")
	}
	return b
}

func (g *gen) time() string { return fmt.Sprint("$now-", 100_000+1000*g.IntN(6)) }

// produce sends batches without a producer, or those of the idempotent one.
func produce(g *gen) {
	if g.queue != nil && slices.ContainsFunc(*g.queue, g.trial.isStamped) { // No pause separates the requests of a pipeline.
		return
	}
	p := &g.producers[idempotent]
	if p.pid == nil || g.flag() {
		p = nil
	}
	g.produce(p, g.version("Produce"), nil)
}

// produce sends batches of a producer, if there is one, to some partitions, or to those of to.
func (g *gen) produce(p *producer, version int, to []any) {
	if to == nil {
		to = g.partitions()
	}
	var identity object
	if p != nil {
		identity = p.stamp(g)
	}
	list, batches := []any{}, map[[2]any]*sentBatch{} // by topic and partition, as in the answer
	for _, t := range to {
		name, partitions := at(t, "Topic").(string), []any{}
		field, topic := "Topic", any(name)
		if version >= produceByID {
			field, topic = "TopicID", g.topicID(name)
		}
		for _, i := range elements(t, "Partitions") {
			b := g.batch()
			if p != nil {
				batches[[2]any{topic, int64(i.(int))}] = p.fill(g, b, identity, fmt.Sprint(name, "/", i))
			}
			partitions = append(partitions, object{"Partition": i, "Records": g.records(b)})
		}
		list = append(list, object{field: topic, "Partitions": partitions})
	}
	request := object{"Acks": g.odd(g.one(-1, -1, 1), 2, -2), "TimeoutMillis": timeout, "Topics": list}
	if p != nil && p.id != nil {
		request["TransactionID"], request["Acks"] = g.odd(p.id, p.id, p.id, nil, "$other"), g.one(-1, -1, 1)
	}
	if g.percent(25) && g.queue == nil && p == nil && len(list) == 1 && len(elements(list, 0, "Partitions")) == 1 {
		g.produceUnanswered(version, request)
		return
	}
	for _, t := range elements(g.send("Produce", version, request), "Topics") {
		for _, a := range elements(t, "Partitions") {
			if b := batches[[2]any{cmp.Or(at(t, "TopicID"), at(t, "Topic")), at(a, "Partition")}]; b != nil {
				p.learn(g, b, version, a)
			}
		}
	}
}

// records returns the records for a partition: a batch, and now and then none or two. They are
// never null, which Kafka does not answer.
func (g *gen) records(b object) any {
	second := g.batch()
	if second["damage"] == "cut" { // see cut-batch-behind-whole
		delete(second, "damage")
	}
	records := g.odd([]any{b}, []any{b}, []any{b}, "", []any{b, second})
	if b["damage"] == "cut" { // the next batch would fill it up
		return []any{b}
	}
	return records
}

// produceUnanswered sends a request with acks=0. The next one on the connection shows its
// effect, or that the broker has closed the connection. The request has one batch: after the
// close, nothing would wait until the others are durable, and so visible.
func (g *gen) produceUnanswered(version int, request object) {
	request["Acks"] = 0
	on := object{"on": "unanswered"}
	g.send("Produce", version, request, on, object{"async": true})
	latest := []any{object{"Partition": 0, "Timestamp": -1}, object{"Partition": 1, "Timestamp": -1}}
	g.send("ListOffsets", 7, object{"Topics": []any{object{"Topic": "$t", "Partitions": latest}, object{"Topic": "$u", "Partitions": latest}}}, on)
}

func (g *gen) offset() any { return g.odd(g.one(0, 0, 0, 1, 2, 3, 5), -1, -2, 1000) }

// leaderEpoch returns one that a client may believe in. Kafka's rise with a restart.
func (g *gen) leaderEpoch() any {
	if epoch := g.odd(g.one(-1, 0), 1, -2); !g.restarted {
		return epoch
	}
	return -1
}

func (g *gen) fetchRequest(version int) object {
	return object{
		"MaxBytes": g.odd(1<<20, 0, 1, 150), "MinBytes": g.IntN(2), "IsolationLevel": g.IntN(2), "SessionEpoch": -1,
		"Topics": g.byTopic(version >= fetchByID, func(_ string, i int) any {
			return object{"Partition": i, "FetchOffset": g.offset(), "PartitionMaxBytes": g.odd(1<<20, 0, 1, 150), "CurrentLeaderEpoch": g.leaderEpoch()}
		}),
	}
}

func fetch(g *gen) {
	version := g.version("Fetch")
	g.send("Fetch", version, g.fetchRequest(version))
}

// fetchInSession begins a fetch session, or continues it.
func fetchInSession(g *gen) {
	s := &g.session
	version, begins := g.between("Fetch", 7, fetchByID-1), s.id == nil || g.percent(15)
	if byID := g.flag(); begins && byID || !begins && s.byID != g.percent(3) {
		version = g.between("Fetch", fetchByID, 1<<15)
	}
	request := g.fetchRequest(version)
	request["SessionID"], request["SessionEpoch"] = s.id, 0
	request["MaxBytes"] = 1 << 20 // with less, the brokers let partitions take turns in different orders
	for _, t := range elements(request, "Topics") {
		for _, p := range elements(t, "Partitions") {
			p.(object)["PartitionMaxBytes"] = 1 << 20
		}
	}
	if !begins {
		request["SessionEpoch"] = g.odd(s.epoch, s.epoch+1, -1)
		if g.flag() {
			request["Topics"] = nil
		}
		if g.percent(20) {
			request["ForgottenTopics"] = g.byTopic(version >= fetchByID, func(_ string, i int) any { return i })
		}
	}
	answer := g.send("Fetch", version, request)
	if code(answer) != errorcode.None {
		return
	}
	if s.id = at(answer, "SessionID"); begins {
		s.epoch, s.byID = 0, version >= fetchByID
	}
	s.epoch++
}

func listOffsets(g *gen) {
	list := g.byTopic(false, func(_ string, i int) any {
		const latest, earliest, newest = -1, -2, -3
		time := g.odd(g.one(latest, latest, earliest, newest, 0, g.time(), g.time()), -4, -5, -6, -7, "$now+7200000")
		if time == newest && g.deleted { // see max-timestamp-below-log-start
			time = earliest
		}
		if time == 0 && g.deleted && g.ancient { // see offset-by-time-in-first-segment
			time = earliest
		}
		return object{"Partition": i, "Timestamp": time, "CurrentLeaderEpoch": g.leaderEpoch()}
	})
	g.ask("ListOffsets", object{"IsolationLevel": g.IntN(2), "Topics": list, "TimeoutMillis": timeout})
}

func deleteRecords(g *gen) {
	list := g.byTopic(false, func(_ string, i int) any { return object{"Partition": i, "Offset": g.offset()} })
	if !g.trial.ongoing() { // see last-stable-below-start
		g.ask("DeleteRecords", object{"Topics": list, "TimeoutMillis": timeout})
		g.deleted = true
	}
}

func offsetForEpoch(g *gen) {
	list := g.byTopic(false, func(_ string, i int) any {
		return object{"Partition": i, "CurrentLeaderEpoch": g.leaderEpoch(), "LeaderEpoch": g.one(0, 0, -1, 1, 1000)}
	})
	g.ask("OffsetForLeaderEpoch", object{"ReplicaID": -1, "Topics": list})
}

func describeProducers(g *gen) {
	g.ask("DescribeProducers", object{"Topics": g.partitions()})
}

// pipeline sends several requests in one write. Each must see the effect of those before it.
func pipeline(g *gen) {
	var steps []object
	g.queue = &steps
	moves := family{produce, produce, fetch, listOffsets, commitOffsets, commitOffsets, fetchOffsets, fetchOffsets, deleteOffsets, describeGroups}
	for range 2 + g.IntN(5) {
		moves[g.IntN(len(moves))](g)
	}
	g.queue = nil
	for i, step := range steps {
		if step["on"], step["async"] = "pipeline", true; i < len(steps)-1 {
			step["more"] = true
		}
		g.trial.play(step)
	}
	for range steps {
		g.receive("pipeline")
	}
}

// receive returns Kafka's next answer on a connection.
func (g *gen) receive(on string) any { return g.trial.play(g.receiving(on)) }

func (g *gen) receiving(on string) object {
	step := object{"on": on, "receive": true}
	if g.user != "" {
		step["as"] = g.user
	}
	return step
}
