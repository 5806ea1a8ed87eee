package differential

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// gen is what a move works with: its random numbers, what the sequence has learnt from Kafka's
// answers, and the brokers. An answer is nil after the sequence has ended, and in a pipeline.
type gen struct {
	*rand.Rand
	*model
	trial *trial
	user  string
	// queue has the steps of a pipeline that is being built; nil: there is none.
	queue *[]object
}

// model is what a sequence has learnt. Values are as in recordings, such as "$pid1".
type model struct {
	topicIDs  map[string]any
	deletedID any             // of the last topic that recreateTopic has deleted
	anchored  map[string]bool // groups
	producers [3]producer
	members   []member
	session   struct {
		id    any // nil: there is none
		epoch int64
		byID  bool
	}
	consumers, classics bool // the group has had members of KIP-848, of the classic protocol
	deleted             bool // records were deleted
	ancient             bool // a batch had a time in 1970, after which a recent batch begins a new segment
	spaced              bool // a list in a configuration had spaces
	restarted           bool
	shares              shareModel
}

func newModel(members int) *model {
	m := &model{topicIDs: map[string]any{}, anchored: map[string]bool{}, members: make([]member, members)}
	m.shares = shareModel{loaded: map[place]bool{}, fromEnd: true}
	for name := range topics {
		m.topicIDs[name] = name + ".id"
	}
	for i := range m.producers {
		m.producers[i].refused = map[string]bool{}
		m.producers[i].written = map[string]bool{}
	}
	m.producers[0].id, m.producers[1].id = "$txn", "$txn2"
	return m
}

// version returns one of the versions in which oncelog serves an API.
func (g *gen) version(api string) int { return g.between(api, 0, 1<<15) }

// between returns a served version from least to most. It prefers those of newVersions.
func (g *gen) between(api string, least, most int) int {
	served := g.trial.run.served[api]
	least, most = max(least, served.min), min(most, served.max)
	if first, ok := newVersions[api]; ok && most >= first && g.percent(70) {
		least = max(least, first)
	}
	return least + g.IntN(most-least+1)
}

// send sends a request, and returns Kafka's answer. more has further members of the step.
func (g *gen) send(api string, version int, request object, more ...object) any {
	step := object{"send": api, "version": version, "request": request}
	if g.user != "" {
		step["as"] = g.user
	}
	for _, m := range more {
		maps.Copy(step, m)
	}
	if g.queue != nil {
		*g.queue = append(*g.queue, step)
		return nil
	}
	return g.trial.play(step)
}

// ask sends a request in any version.
func (g *gen) ask(api string, request object, more ...object) any {
	return g.send(api, g.version(api), request, more...)
}

// administrator returns a gen whose requests need no rule.
func (g *gen) administrator() *gen {
	a := *g
	a.user = ""
	return &a
}

func (g *gen) restart(how string) {
	g.trial.play(object{"restart": how})
	g.restarted, g.session.id = true, nil
}

// mine keeps what other sequences have left out of an answer.
var mine = object{"mine": true}

func (g *gen) percent(n int) bool { return g.IntN(100) < n }

func (g *gen) flag() bool { return g.percent(50) }

func (g *gen) one(values ...any) any { return values[g.IntN(len(values))] }

func (g *gen) word(values ...string) string { return values[g.IntN(len(values))] }

// odd returns the usual value, and now and then one of the others.
func (g *gen) odd(usual any, others ...any) any {
	if other := g.one(others...); g.percent(7) {
		return other
	}
	return usual
}

// list returns a few elements, and now and then an empty list or null.
func (g *gen) list(element func() any) []any {
	n := g.odd(g.one(1, 1, 1, 2, 2, 3), 0, -1).(int)
	if n < 0 {
		return nil
	}
	list := []any{}
	for range n {
		list = append(list, element())
	}
	return list
}

// distinct is like list, with an element for each of some different keys.
func distinct[K comparable](g *gen, key func() K, element func(K) any) []any {
	var seen []K
	list := g.list(func() any {
		k := key()
		if slices.Contains(seen, k) {
			return nil
		}
		seen = append(seen, k)
		return element(k)
	})
	return slices.DeleteFunc(list, func(e any) bool { return e == nil })
}

// some returns a list of different values.
func some[K comparable](g *gen, value func() K) []any {
	return distinct(g, value, func(k K) any { return k })
}

// orNull returns a list, or null, which in many requests means "all".
func (g *gen) orNull(list []any) []any {
	if g.percent(25) {
		return nil
	}
	return list
}

// topic returns the name of a topic. $w exists only if a move has created it.
func (g *gen) topic() string {
	return g.odd(g.one("$t", "$t", "$t", "$t", "$u", "$u", "$w"), "", "$t?", "..").(string)
}

func (g *gen) partition() int { return g.odd(g.one(0, 0, 0, 1), 2, -1, 1000).(int) }

// topicID returns the id that a topic has or had last, or one that no topic has.
func (g *gen) topicID(name string) any {
	if id, ok := g.topicIDs[name]; ok {
		return id
	}
	return fmt.Sprintf("$none%x.id", name)
}

// byTopic returns the usual list of topics with their partitions.
func (g *gen) byTopic(byID bool, partition func(topic string, index int) any) []any {
	return distinct(g, g.topic, func(name string) any {
		t := object{"Partitions": distinct(g, g.partition, func(i int) any { return partition(name, i) })}
		if byID {
			t["TopicID"] = g.topicID(name)
		} else {
			t["Topic"] = name
		}
		return t
	})
}

// partitions returns a list of topics with the numbers of partitions.
func (g *gen) partitions() []any {
	return g.byTopic(false, func(_ string, i int) any { return i })
}

// at returns a part of an answer, by names of fields and indexes, or nil.
func at(v any, path ...any) any {
	for _, p := range path {
		switch p := p.(type) {
		case string:
			o, _ := v.(object)
			v = o[p]
		case int:
			list, _ := v.([]any)
			if v = nil; p < len(list) {
				v = list[p]
			}
		}
	}
	return v
}

// elements returns a list of an answer.
func elements(v any, path ...any) []any {
	list, _ := at(v, path...).([]any)
	return list
}

// code returns the error code of a part of an answer, or -1 if it has none.
func code(v any, path ...any) int16 {
	if c, ok := at(at(v, path...), "ErrorCode").(int64); ok {
		return int16(c)
	}
	return -1
}

// timeout is that of requests that have one, in ms. None of them runs into it.
const timeout = 60_000

// long is the timeout of transactions and members, in ms. No sequence takes so long.
const long = 600_000
