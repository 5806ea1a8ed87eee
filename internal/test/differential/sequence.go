package differential

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/oncelog/oncelog/internal/test/replay"
)

// object is a JSON object of a recording.
type object = replay.Object

// sequence is what one seed stands for.
type sequence struct {
	seed    uint64
	theme   string
	members int // of the group: 1 or 2
	moves   []move
	restart int // the index of the move that restarts the brokers; 0: none
	// replaced has requests that the shrinker has made smaller, by the index of their step.
	replaced map[int]object
}

// move is a few requests that belong together.
type move struct {
	do   func(*gen)
	seed uint64
	user string // "": the administrator
}

// family is a list of moves. A move that is listed twice is twice as frequent.
type family []func(*gen)

// themes say which moves meet in a sequence.
var themes = map[string]family{
	"cluster":      slices.Concat(clusterMoves, topicMoves, loginMoves),
	"topics":       slices.Concat(topicMoves, topicMoves, recordMoves, offsetMoves),
	"configs":      slices.Concat(configMoves, configMoves, family{createTopics, produce}),
	"records":      slices.Concat(recordMoves, recordMoves, family{initProducer, alterLimits, pipeline, writeMarkers}),
	"transactions": slices.Concat(transactionMoves, transactionMoves, recordMoves, family{fetchOffsets, fetchOffsets, commitOffsets}),
	"classic":      slices.Concat(classicMoves, classicMoves, groupMoves, offsetMoves, family{pipeline}),
	"consumers":    slices.Concat(consumerMoves, consumerMoves, groupMoves, offsetMoves, family{createPartitions, commitInTransaction}),
	"mixed":        slices.Concat(classicMoves, consumerMoves, groupMoves, offsetMoves, family{commitInTransaction, endTransaction}),
	"rules":        slices.Concat(ruleMoves, ruleMoves, loginMoves),
	"quotas":       quotaMoves,
	"users":        allMoves,
	"all":          allMoves,
}

var allMoves = slices.Concat(clusterMoves, topicMoves, configMoves, recordMoves, transactionMoves, classicMoves, consumerMoves,
	groupMoves, offsetMoves, ruleMoves, loginMoves, quotaMoves)

// themeNames has the theme of users several times, because it crosses all others.
var themeNames = append(slices.Sorted(maps.Keys(themes)), "users", "users")

// users are those whom the configuration of the brokers gives a password.
var users = []string{"alice", "bob"}

// topics exist before the first move. $c gets configurations of any kind, and no records.
var topics = object{"$t": object{"partitions": int64(2)}, "$u": object{"partitions": int64(1)}, "$c": object{"partitions": int64(1)}}

const sequenceMoves = 40

// newSequence returns the sequence of a seed.
func newSequence(seed uint64) sequence {
	r := rand.New(rand.NewPCG(seed, 0))
	s := sequence{seed: seed, theme: themeNames[seed%uint64(len(themeNames))], members: 1 + r.IntN(2)}
	if s.theme != "users" {
		s.add(r, themes[s.theme], sequenceMoves)
		return s
	}
	for range 4 {
		s.add(r, family{grant}, 1+r.IntN(2))
		from := len(s.moves)
		s.add(r, allMoves, sequenceMoves/2)
		for i := from; i < len(s.moves); i++ {
			if r.IntN(4) > 0 {
				s.moves[i].user = users[r.IntN(5)/4]
			}
		}
	}
	return s
}

// newRestart returns a sequence that builds state of all kinds, restarts the brokers, reads the
// state and goes on. It deletes no records, because Kafka forgets that if it is killed, and has no
// users of SCRAM, because Kafka can lose them in a restart (see addOwnUser).
func newRestart(seed uint64, how string) sequence {
	r := rand.New(rand.NewPCG(seed, 1))
	s := sequence{seed: seed, theme: "restart", members: 2}
	writes := slices.Concat(transactionMoves, offsetMoves, family{produce, produce, produce, incrementalAlterConfigs, createPartitions,
		createTopics, grant, consumerHeartbeat, consumerHeartbeat, alterQuotas})
	reads := family{metadata, describeConfigs, listOffsets, fetch, fetchOffsets, describeGroups, describeConsumers, listGroups,
		describeTransactions, listTransactions, describeProducers, describeRules, describeQuotas}
	s.add(r, writes, 2*sequenceMoves)
	s.restart = len(s.moves)
	s.add(r, family{func(g *gen) { g.restart(how) }}, 1)
	s.add(r, reads, 2*sequenceMoves)
	s.add(r, slices.Concat(writes, reads), sequenceMoves)
	return s
}

func (s *sequence) add(r *rand.Rand, f family, n int) {
	for range n {
		s.moves = append(s.moves, move{do: f[r.IntN(len(f))], seed: r.Uint64()})
	}
}
