package differential

import (
	"cmp"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// deliveryMoves produce, acquire and acknowledge the records of the share group $g.
var deliveryMoves = family{enqueue, enqueue, shareFetch, shareFetch, shareFetch, shareFetch, shareAcknowledge, shareAcknowledge, shareAcknowledge}

// place is a partition, with the variable of its topic's id.
type place struct {
	topic any
	index int64
}

// held is a range of records that a worker has acquired.
type held struct {
	place
	first, last int64
}

func compareHeld(a, b held) int { return cmp.Compare(a.first, b.first) }

// The types of acknowledgements.
const (
	gap = iota
	accept
	release
	reject
	renew
)

// recordsMax is more than a sequence produces.
const recordsMax = 10_000

// toQueue returns the topics of a Produce with one batch.
func (g *gen) toQueue() []any {
	b := object{"records": g.one(1, 1, 2, 3, 5, 8)}
	if g.shares.narrow {
		b["records"] = g.one(1, 8, 30, 60, 120)
	}
	topic, index := "$t", g.one(0, 0, 0, 1)
	if g.percent(10) {
		topic, index = "$u", 0
	}
	return []any{object{"Topic": topic, "Partitions": []any{object{"Partition": index, "Records": []any{b}}}}}
}

func enqueue(g *gen) {
	for range 1 + g.IntN(3) {
		t := at(g.send("Produce", 11, object{"Acks": -1, "TimeoutMillis": timeout, "Topics": g.toQueue()}), "Topics", 0)
		if at(t, "Topic") == "$t" && at(t, "Partitions", 0, "Partition") == int64(0) {
			g.shares.batches = append(g.shares.batches, at(t, "Partitions", 0, "BaseOffset"))
		}
	}
}

// enqueueInTransaction adds a batch to $t-0 in the ongoing transaction, or in a new one.
func enqueueInTransaction(g *gen) {
	p := &g.producers[0]
	if p.pid == nil {
		p.become(g.send("InitProducerID", 4, object{"TransactionalID": p.id, "TransactionTimeoutMillis": long}, initRetries))
	}
	if p.pid == nil {
		return
	}
	records := 1 + g.IntN(3)
	b := object{"producer": p.pid, "epoch": p.epoch, "sequence": p.next["$t/0"], "transactional": true, "records": records}
	p.next["$t/0"] += records
	g.shares.cuttable = g.shares.cuttable || records > 1
	g.send("Produce", produceEnlists, object{"TransactionID": p.id, "Acks": -1, "TimeoutMillis": timeout,
		"Topics": []any{object{"Topic": "$t", "Partitions": []any{object{"Partition": 0, "Records": []any{b}}}}}})
}

func endEnqueuing(g *gen) {
	if p := &g.producers[0]; len(p.next) > 0 {
		p.become(g.send("EndTxn", 5, object{"TransactionalID": p.id, "ProducerID": p.pid, "ProducerEpoch": p.epoch, "Commit": g.flag()}))
	}
}

// trimQueue deletes whole batches of $t-0. Kafka would deliver the deleted records of a batch that is cut.
// It would also count deleted records of its window against the locks, which a group with few of them would show.
func trimQueue(g *gen) {
	if g.shares.narrow && len(g.shares.loaded) > 0 {
		return
	}
	g.send("DeleteRecords", 2, object{"TimeoutMillis": timeout,
		"Topics": []any{object{"Topic": "$t", "Partitions": []any{object{"Partition": 0, "Offset": g.one(append([]any{-1}, g.shares.batches...)...)}}}}})
	g.deleted, g.trial.trimmed = true, true
}

// showsLateStart reports whether the brokers differ in an acknowledgement that Kafka refuses in $t-0 after trimQueue.
// Kafka keeps deleted records in its window, where they hold its start offset back. So it refuses a second
// acknowledgement of finished records, which both brokers ignore below their start.
func (t *trial) showsLateStart(api string, kafka, ours any) bool {
	field, acknowledges := map[string]string{"ShareFetch": "AcknowledgeErrorCode", "ShareAcknowledge": "ErrorCode"}[api]
	if !t.trimmed || !acknowledges {
		return false
	}
	switch want, got := trimmedCode(kafka, field), trimmedCode(ours, field); want {
	case errorcode.InvalidRecordState: // In oncelog, a later range of the request may still be invalid.
		return got == errorcode.None || got == errorcode.InvalidRequest
	case errorcode.InvalidRequest: // The range was never delivered, and only oncelog's window is empty.
		return got == errorcode.InvalidRecordState
	}
	return false
}

// trimmedCode returns an error code of $t-0 in an answer, or Unknown if the answer lacks that partition.
func trimmedCode(answer any, field string) int16 {
	for _, t := range elements(answer, "Topics") {
		for _, p := range elements(t, "Partitions") {
			if at(t, "TopicID") == "$t.id" && at(p, "Partition") == int64(0) {
				n, _ := at(p, field).(int64) // An answer omits zeros.
				return int16(n)
			}
		}
	}
	return errorcode.Unknown
}

// shareTopics returns the topics of a request with some partitions and their acknowledgements.
func shareTopics(partitions []place, acks map[place][]any) []any {
	list := []any{}
	for _, p := range partitions {
		i := slices.IndexFunc(list, func(t any) bool { return at(t, "TopicID") == p.topic })
		if i < 0 {
			i, list = len(list), append(list, object{"TopicID": p.topic})
		}
		t := list[i].(object)
		t["Partitions"] = append(elements(t, "Partitions"), object{"Partition": p.index, "AcknowledgementBatches": acks[p]})
	}
	return list
}

// request returns a request in the worker's session, now and then with a wrong epoch or name.
func (w *worker) request(g *gen, epoch int) object {
	request := object{"GroupID": "$g", "MemberID": w.id(), "ShareSessionEpoch": epoch}
	switch g.IntN(60) {
	case 0:
		request["GroupID"] = g.one(nil, "")
	case 1:
		request["MemberID"] = g.one(nil, "")
	case 2, 3:
		request["ShareSessionEpoch"] = g.one(epoch+2, -2)
	}
	return request
}

// learn advances the session after a request with an epoch.
func (w *worker) learn(epoch int, answer any) {
	if code(answer) != errorcode.None {
		return
	}
	if w.epoch = epoch + 1; epoch < 0 {
		w.held = nil
		clear(w.read)
	}
}

// acknowledgements returns some of a worker's records with types of these, and their partitions. The worker forgets the
// records. Now and then the ranges are wrong, or those of the other worker.
func (g *gen) acknowledgements(w *worker, types ...any) (partitions []place, acks map[place][]any) {
	acks = map[place][]any{}
	ranges := w.held
	if g.percent(5) {
		ranges = slices.Clone(g.worker().held)
	} else {
		w.held = nil
	}
	slices.SortStableFunc(ranges, compareHeld)
	for _, r := range ranges {
		if g.percent(25) {
			w.held = append(w.held, r)
			continue
		}
		if cut := r.first + g.Int64N(r.last-r.first+1); g.percent(30) && cut < r.last {
			w.held, r.last = append(w.held, held{r.place, cut + 1, r.last}), cut
		}
		kinds := []any{g.one(types...)}
		for each := g.percent(30); each && int64(len(kinds)) <= r.last-r.first; {
			kinds = append(kinds, g.one(types...))
		}
		if slices.Contains(kinds, any(renew)) {
			w.held = append(w.held, r)
		}
		if acks[r.place] == nil {
			partitions = append(partitions, r.place)
		}
		acks[r.place] = append(acks[r.place], object{"FirstOffset": r.first, "LastOffset": r.last, "AcknowledgeTypes": kinds})
	}
	if len(partitions) > 0 && g.percent(12) {
		acks[partitions[0]] = g.spoil(acks[partitions[0]])
	}
	return partitions, acks
}

// spoil makes the acknowledgements of a partition overlapping, unordered, huge or otherwise wrong.
func (g *gen) spoil(ranges []any) []any {
	last := ranges[len(ranges)-1].(object)
	switch g.IntN(7) {
	case 0:
		return append(ranges, last)
	case 1:
		slices.Reverse(ranges)
	case 2:
		last["LastOffset"] = g.one(1<<62, 1<<63-1, last["LastOffset"].(int64)+1)
	case 3:
		ranges[0].(object)["FirstOffset"] = g.one(-1, -2, 0, 1000)
	case 4:
		last["AcknowledgeTypes"] = g.one([]any{}, []any{5}, []any{-1}, []any{accept, accept}, []any{renew})
	case 5:
		return append(ranges, object{"FirstOffset": 5000, "LastOffset": 5001, "AcknowledgeTypes": []any{accept}})
	case 6:
		return append([]any{object{"FirstOffset": 0, "LastOffset": 0, "AcknowledgeTypes": []any{accept}}}, ranges...)
	}
	return ranges
}

// strange returns a partition that does not exist.
func (g *gen) strange() place {
	return g.one(place{g.topicID("$none"), 0}, place{g.topicID("$t"), 7}, place{g.topicID("$t"), -1}).(place)
}

// shareFetch opens, continues or closes a worker's session. If the group has no partitions, the worker joins first.
func shareFetch(g *gen) {
	w, known := g.worker(), g.sharePartitions()
	if len(known) == 0 {
		g.administrator().heartbeat(w, object{"GroupID": "$g", "MemberID": w.id(), "SubscribedTopicNames": []any{"$t", "$u"}})
		if known = g.sharePartitions(); len(known) == 0 {
			return
		}
	}
	g.load(known)
	epoch, version := g.odd(w.epoch, 0, -1).(int), g.version("ShareFetch")
	request := w.request(g, epoch)
	request["MaxBytes"], request["MinBytes"] = 1<<20, g.IntN(2)
	request["MaxRecords"], request["BatchSize"] = g.one(recordsMax, 1, 2, 3, 5, 10, 50), g.one(recordsMax, 1, 2, 5)
	if version >= 2 {
		limited := g.IntN(2)
		if g.shares.cuttable { // see limit-in-aborted-batch
			limited = 0
		}
		request["ShareAcquireMode"] = limited
	}
	// Kafka fetches while it stores the acknowledgements, so these must not make more records available.
	var partitions []place
	var acks map[place][]any
	if epoch != 0 && version >= 2 && g.percent(8) {
		partitions, acks = g.acknowledgements(w, accept, renew)
		request["IsRenewAck"], request["MinBytes"], request["MaxBytes"], request["MaxRecords"] = true, 0, 0, g.odd(0, 1)
	} else if (epoch != 0 || g.percent(5)) && !g.shares.narrow && g.percent(40) {
		partitions, acks = g.acknowledgements(w, accept, accept, reject, gap)
	}
	wide := g.percent(25)
	for i, p := range known {
		if (epoch == 0 && (i == 0 || wide || w.read[p]) || g.percent(2)) && !slices.Contains(partitions, p) {
			partitions = append(partitions, p)
		}
	}
	if strange := g.strange(); g.percent(3) {
		partitions = append(partitions, strange)
	}
	request["Topics"] = shareTopics(partitions, acks)
	session := w.nextSession(g, request, partitions, known[g.IntN(len(known))])
	if len(session) > 1 && request["IsRenewAck"] == nil { // Which partition gets the records of a full response is not specified.
		request["MaxRecords"] = recordsMax
	}
	answer := g.send("ShareFetch", version, request, object{"on": w.name})
	if w.learn(epoch, answer); code(answer) == errorcode.None {
		w.session = session
	}
	w.take(answer)
}

// nextSession returns the partitions that the session has if a request succeeds. Now and then it makes the request
// forget a partition. The worker holds no records there, which only oncelog would release when the session ends.
func (w *worker) nextSession(g *gen, request object, named []place, unwanted place) map[place]bool {
	session := map[place]bool{}
	if request["ShareSessionEpoch"] != 0 {
		maps.Copy(session, w.session)
	}
	for _, p := range named {
		session[p] = true
	}
	if g.percent(15) && request["ShareSessionEpoch"] != 0 && !w.read[unwanted] {
		request["ForgottenTopicsData"] = []any{object{"TopicID": unwanted.topic, "Partitions": []any{unwanted.index}}}
		delete(session, unwanted)
	}
	return session
}

// take adds the records of an answer to those that the worker holds.
func (w *worker) take(answer any) {
	for _, t := range elements(answer, "Topics") {
		for _, p := range elements(t, "Partitions") {
			for _, r := range elements(p, "AcquiredRecords") {
				first, _ := at(r, "FirstOffset").(int64) // An answer omits zeros.
				last, _ := at(r, "LastOffset").(int64)
				from := place{at(t, "TopicID"), at(p, "Partition").(int64)}
				w.held, w.read[from] = append(w.held, held{from, first, last}), true
			}
		}
	}
}

// shareAcknowledge acknowledges some records of a worker, and now and then closes its session.
func shareAcknowledge(g *gen) {
	w, version := g.worker(), g.version("ShareAcknowledge")
	epoch, types := g.odd(w.epoch, -1).(int), []any{accept, release, release, release, reject, gap}
	request := w.request(g, epoch)
	if version >= 2 && g.percent(20) {
		request["IsRenewAck"], types = true, append(types, renew, renew, renew)
	}
	partitions, acks := g.acknowledgements(w, types...)
	if strange := g.strange(); g.percent(3) {
		partitions, acks[strange] = append(partitions, strange), []any{object{"AcknowledgeTypes": []any{accept}}}
	}
	request["Topics"] = shareTopics(partitions, acks)
	w.learn(epoch, g.send("ShareAcknowledge", version, request, object{"on": w.name}))
}
