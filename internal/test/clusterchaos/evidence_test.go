package clusterchaos

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// patience ends each wait. It is far above what a busy machine needs.
const patience = 3 * time.Minute

const (
	callsTopic = "calls"
	wideTopic  = "wide"  // each transaction writes its number to all partitions
	tableTopic = "table" // compacted; each transaction also writes its number there, with the key number mod tableKeys
	tableKeys  = 16
	chainWidth = 4 // record i of the chain is in partition i mod chainWidth
)

// topics has the numbers of partitions of the topics that keep all records.
var topics = map[string]int{callsTopic: 2, wideTopic: 8, "a": chainWidth, "b": chainWidth, "c": chainWidth, "d": chainWidth}

// chain has the topics of the chain, with what the copiers up to there add to a value.
var chain = []struct{ topic, suffix string }{{"a", ""}, {"b", " go"}, {"c", " go python"}, {"d", " go python java"}}

type partition struct {
	topic string
	index int32
}

type record struct {
	Offset int64
	Value  string
}

// content is what a consumer has read at read_committed.
type content map[partition][]record

func (c content) count(topic string) (n int) {
	for index := range int32(topics[topic]) {
		n += len(c[partition{topic, index}])
	}
	return n
}

// evidence is what the clients of a run were answered, and what the nodes had in the end.
type evidence struct {
	calls        []call
	fed          []int64   // the acknowledged offset of each record of the chain
	copiers      int       // in the chain
	transactions []outcome // by number; refused: the client has aborted it
	seen         []content // by consumers, during the faults
	final        []content // by node
	rights       map[string]right
	attempts     []attempt
}

var (
	errLost          = errors.New("an acknowledged record is lost")
	errDoubled       = errors.New("a record is doubled or out of order")
	errTorn          = errors.New("a transaction is torn")
	errRefusedStored = errors.New("what was refused or aborted is stored")
	errUnread        = errors.New("what a consumer has read is not what is stored")
	errCompacted     = errors.New("a compacted topic lacks the last value of a key")
	errDiverged      = errors.New("the nodes differ")
)

// check returns all kinds of broken promises, each with its first case. See checkCalls for page.
func (e *evidence) check(page string) error {
	return errors.Join(e.checkChain(), e.checkTransactions(), e.checkTable(), e.checkReaders(), e.checkRights(), checkCalls(e.calls, e.final[0], page))
}

func (e *evidence) checkChain() error {
	for stage, link := range chain[:e.copiers+1] {
		for index := range int32(chainWidth) {
			p, next := partition{link.topic, index}, int(index)
			for _, r := range e.final[0][p] {
				var number int
				_, err := fmt.Sscan(r.Value, &number)
				switch {
				case err == nil && (number < next || next >= len(e.fed)):
					return fmt.Errorf("%w: %v has %+v, want record %d of %d", errDoubled, p, r, next, len(e.fed))
				case r.Value != strconv.Itoa(next)+link.suffix || stage == 0 && r.Offset != e.fed[next]:
					return fmt.Errorf("%w: %v has %+v, want record %d", errLost, p, r, next)
				}
				next += chainWidth
			}
			if next < len(e.fed) {
				return fmt.Errorf("%w: %v ends before record %d of %d", errLost, p, next, len(e.fed))
			}
		}
	}
	return nil
}

func (e *evidence) checkTransactions() error {
	width, copies := topics[wideTopic], make([]int, len(e.transactions))
	for index := range int32(width) {
		p, last := partition{wideTopic, index}, -1
		for _, r := range e.final[0][p] {
			number, err := strconv.Atoi(r.Value)
			if err != nil || number <= last || number >= len(copies) {
				return fmt.Errorf("%w: %v has %+v after transaction %d", errDoubled, p, r, last)
			}
			last = number
			copies[number]++
		}
	}
	for number, n := range copies {
		switch o := e.transactions[number]; {
		case n != 0 && n != width:
			return fmt.Errorf("%w: number %d (%s) is in %d of %d partitions", errTorn, number, o, n, width)
		case n == 0 && o == done:
			return fmt.Errorf("%w: transaction %d", errLost, number)
		case n != 0 && o == refused:
			return fmt.Errorf("%w: transaction %d", errRefusedStored, number)
		}
	}
	return nil
}

// checkTable compares the compacted topic of each node with the transactions that were committed. Nodes
// compact independently, so only the last value of each key must be equal.
func (e *evidence) checkTable() error {
	lastValues := func(records []record) map[int]string {
		last := map[int]string{}
		for _, r := range records {
			number, _ := strconv.Atoi(r.Value) // another text differs from every expected value
			last[number%tableKeys] = r.Value
		}
		return last
	}
	want := lastValues(e.final[0][partition{wideTopic, 0}])
	for i, c := range e.final {
		if got := lastValues(c[partition{tableTopic, 0}]); !maps.Equal(got, want) {
			return fmt.Errorf("%w: node %d has %v, want %v", errCompacted, i+1, got, want)
		}
	}
	return nil
}

func (e *evidence) checkReaders() error {
	for topic, width := range topics {
		for index := range int32(width) {
			p := partition{topic, index}
			want := e.final[0][p]
			for i, c := range e.final {
				if !slices.Equal(c[p], want) {
					return fmt.Errorf("%w: in %v, nodes 1 and %d, after %d records", errDiverged, p, i+1, common(c[p], want))
				}
			}
			for i, c := range e.seen {
				if n := common(c[p], want); n < len(c[p]) {
					return fmt.Errorf("%w: consumer %d, %v, %+v", errUnread, i, p, c[p][n])
				}
			}
		}
	}
	return nil
}

// common returns the length of the common prefix.
func common(a, b []record) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
