package differential

import (
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/replay"
)

var transactionMoves = family{initProducer, addPartitions, produceInTransaction, produceInTransaction, produceInTransaction,
	commitInTransaction, endTransaction, endTransaction, describeTransactions, listTransactions}

// idempotent is the index of the producer without a transactional id.
const idempotent = 2

// producer is what a client knows of itself.
type producer struct {
	id         any // transactional; nil: none
	pid        any // nil: it has none yet
	epoch      int64
	tv2        bool            // it mostly uses the versions of requests that add partitions implicitly
	next, last map[string]int  // sequences, by partition
	refused    map[string]bool // partitions that refused a transactional batch, and have taken none since
	written    map[string]bool // partitions that surely have records of its ongoing transaction
}

// become takes the identity of an answer to a request that may have ended the transaction.
func (p *producer) become(answer any) {
	clear(p.written)
	epoch, _ := at(answer, "ProducerEpoch").(int64)
	if pid, ok := at(answer, "ProducerID").(string); ok && code(answer) == errorcode.None {
		p.pid, p.epoch, p.next, p.last = pid, epoch, map[string]int{}, map[string]int{}
	}
}

// identity returns the producer id and epoch for a request, now and then wrong ones.
func (p *producer) identity(g *gen) (pid, epoch any) {
	if p.pid == nil {
		return 1 << 40, 0
	}
	return g.odd(p.pid, p.pid, fmt.Sprint(p.pid, "+1000000")), g.odd(p.epoch, max(p.epoch-1, 0), max(p.epoch-1, 0), p.epoch+1)
}

// request returns a request with the producer's identity, and more fields.
func (p *producer) request(g *gen, fields object) object {
	fields["TransactionalID"] = g.odd(p.id, p.id, p.id, "", "$other")
	fields["ProducerID"], fields["ProducerEpoch"] = p.identity(g)
	return fields
}

// stamp returns the fields that the batches of one request have in common.
func (p *producer) stamp(g *gen) object {
	pid, epoch := p.identity(g)
	return object{"producer": pid, "epoch": epoch, "transactional": (p.id != nil) != g.percent(2)}
}

// sentBatch is a batch of a producer whose answer has not come yet.
type sentBatch struct {
	partition     string
	transactional bool
	isAhead       bool // its epoch is above the producer's
	first         int  // its sequence
	next          int  // the sequence after it
}

// fill makes a batch the producer's next one for a partition, or a retry.
func (p *producer) fill(g *gen, b, stamp object, partition string) *sentBatch {
	next := p.next[partition]
	sequence := g.odd(next, p.last[partition], p.last[partition], next+1, 0).(int)
	if sequence == 0 && g.trial.sequence.restart > 0 { // After a restart, Kafka recognizes only the last batch.
		sequence = p.last[partition]
	}
	maps.Copy(b, stamp)
	if b["sequence"] = sequence; p.id != nil {
		delete(b, "damage")
	}
	if _, ancient := b["time"].(int); ancient && g.trial.sequence.restart > 0 { // see old-timestamp-and-restart
		delete(b, "time")
	}
	epoch, _ := b["epoch"].(int64)
	return &sentBatch{partition, b["transactional"] == true, epoch > p.epoch, sequence, sequence + b["records"].(int)}
}

// learn takes the answer to a batch. If a request that adds partitions implicitly has a batch that
// is not valid, Kafka adds the partition and oncelog does not, so the sequence ends.
func (p *producer) learn(g *gen, b *sentBatch, version int, answer any) {
	if taken := code(answer) == errorcode.None; b.transactional {
		p.refused[b.partition] = !taken
		if b.isAhead && !taken {
			g.trial.endAt("sequence-after-later-epoch")
		} else if b.first >= p.next[b.partition] {
			p.written[b.partition] = p.written[b.partition] || taken
		} else if !taken || !p.written[b.partition] {
			g.trial.endAt("sequence-after-refused-retry")
		}
	} else if taken && p.refused[b.partition] {
		g.trial.endAt("sequence-after-refused-batch")
	}
	switch code(answer) {
	case errorcode.None:
		p.last[b.partition], p.next[b.partition] = p.next[b.partition], max(p.next[b.partition], b.next)
	case errorcode.InvalidRecord, errorcode.InvalidTimestamp, errorcode.MessageTooLarge:
		byLog := at(answer, "LogStartOffset") != int64(-1) || code(answer) == errorcode.MessageTooLarge
		if p.id != nil && version >= produceEnlists && byLog {
			g.trial.endAt("Kafka adds the partition of a batch that is not valid")
		}
	}
}

// produceEnlists is the first version of Produce that adds partitions implicitly.
const produceEnlists = 12

// version returns a version of an API for the producer's protocol of transactions. The newer
// one begins with tv2.
func (p *producer) version(g *gen, api string, tv2 int) int {
	older, newer := g.between(api, 0, tv2-1), g.between(api, tv2, 1<<15)
	if p.tv2 != g.percent(5) {
		return newer
	}
	return older
}

// initRetries repeats InitProducerID while Kafka aborts a transaction, or waits for more ids.
var initRetries = object{"retry": []any{errorcode.ConcurrentTransactions, coordinatorLoading}}

const coordinatorLoading = 14

// transactional returns a producer with a transactional id, which has mostly been initialised.
func (g *gen) transactional() *producer {
	p := &g.producers[g.IntN(4)/3]
	if other := g.Uint64(); p.pid == nil && other%20 > 0 {
		p.tv2 = other%2 == 0
		p.become(g.send("InitProducerID", 4, object{"TransactionalID": p.id, "TransactionTimeoutMillis": long}, initRetries))
	}
	return p
}

func initProducer(g *gen) {
	p := &g.producers[g.IntN(len(g.producers))]
	request := object{"TransactionalID": g.odd(p.id, p.id, ""), "TransactionTimeoutMillis": g.odd(long, 0, -1, 1<<31-1)}
	if g.percent(30) {
		request["ProducerID"], request["ProducerEpoch"] = p.identity(g)
	}
	p.tv2 = g.flag()
	p.become(g.ask("InitProducerID", request, initRetries))
}

func addPartitions(g *gen) {
	p, version := g.transactional(), g.version("AddPartitionsToTxn")
	request := p.request(g, object{"Topics": g.partitions()})
	if version >= 4 { // of brokers
		request["VerifyOnly"] = g.flag()
		request = object{"Transactions": []any{request}}
	}
	g.send("AddPartitionsToTxn", version, request)
}

func produceInTransaction(g *gen) {
	p := g.transactional()
	to := []any{object{"Topic": g.word("$t", "$t", "$u"), "Partitions": []any{0}}}
	if g.percent(30) {
		to = g.partitions()
	}
	if g.percent(90) && !p.tv2 {
		g.send("AddPartitionsToTxn", 3, object{"TransactionalID": p.id, "ProducerID": p.pid, "ProducerEpoch": p.epoch, "Topics": to})
	}
	if p.pid != nil {
		g.produce(p, max(p.version(g, "Produce", produceEnlists), 3), to)
	}
}

// commitEnlists is the first version of TxnOffsetCommit that adds the group implicitly.
const commitEnlists = 5

// refusalsOfGroups are the error codes for metadata that is too long, and for a wrong generation,
// member id and instance id.
var refusalsOfGroups = []int64{12, 22, 25, 69, 82, 113}

// commitNamesMember is the first version of TxnOffsetCommit that has a generation. An earlier one can create a group.
const commitNamesMember = 3

func commitInTransaction(g *gen) {
	p, group := g.transactional(), g.group()
	if g.percent(90) != p.tv2 {
		g.ask("AddOffsetsToTxn", p.request(g, object{"Group": group}))
	}
	request := p.request(g, g.committer(group))
	version := p.version(g, "TxnOffsetCommit", commitEnlists)
	if version < commitNamesMember {
		g.anchor(group)
	}
	request["Topics"] = g.offsets(version >= txnOffsetsByID)
	answer := g.send("TxnOffsetCommit", version, request)
	byGroup := func(code int64) bool { return slices.Contains(refusalsOfGroups, code) }
	if version >= commitEnlists && replay.HasCode(answer, byGroup) && g.trial.ongoing() {
		// Kafka has added the group to the transaction, and oncelog does with a valid commit.
		g.anchor("$o")
		g.administrator().send("TxnOffsetCommit", commitEnlists, object{
			"TransactionalID": request["TransactionalID"], "ProducerID": request["ProducerID"], "ProducerEpoch": request["ProducerEpoch"],
			"Group": "$o", "Generation": -1, "Topics": anchorOffsets,
		})
	}
}

func endTransaction(g *gen) {
	p := g.transactional()
	version, request := p.version(g, "EndTxn", 5), p.request(g, object{"Commit": g.percent(60)})
	p.become(g.send("EndTxn", version, request))
	if g.percent(15) { // a retry
		p.become(g.send("EndTxn", version, request))
	}
}

// writeMarkers writes markers by hand for the producer that no coordinator knows.
func writeMarkers(g *gen) {
	marker := object{"Committed": g.flag(), "Topics": g.partitions(), "CoordinatorEpoch": g.one(0, 0, 1, -1)}
	marker["ProducerID"], marker["ProducerEpoch"] = g.producers[idempotent].identity(g)
	g.ask("WriteTxnMarkers", object{"Markers": g.odd([]any{marker}, []any{})})
}

func describeTransactions(g *gen) {
	g.ask("DescribeTransactions", object{"TransactionalIDs": some(g, func() any { return g.odd(g.one("$txn", "$txn", "$txn2"), "", "$other") })})
}

func listTransactions(g *gen) {
	request := object{"DurationFilterMillis": g.one(-1, -1, -1, 10*long)}
	if g.flag() {
		request["StateFilters"] = some(g, func() any {
			return g.odd(g.one("Ongoing", "Empty", "CompleteCommit", "CompleteAbort"), "ongoing", "Dead", "PrepareEpochFence", "")
		})
	}
	if g.percent(25) {
		request["ProducerIDFilters"] = g.list(func() any { pid, _ := g.producers[g.IntN(2)].identity(g); return pid })
	}
	if g.flag() {
		request["TransactionalIDPattern"] = g.one("", "$txn", "$txn.*", "txn", ".*2", "(", "$txn|$txn2")
	}
	g.ask("ListTransactions", request, mine)
}
