package replay

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// profiles has the options that correspond to the configurations of the recorded brokers.
var profiles = map[string]oncelog.Options{
	"standard": {Transactions: txn.Options{AbortInterval: 200 * time.Millisecond}},
	"short": {
		Transactions:       txn.Options{AbortInterval: 200 * time.Millisecond, Expiration: 2 * time.Second},
		ProducerExpiration: 2 * time.Second,
	},
	"tv1":       {Transactions: txn.Options{AbortInterval: 200 * time.Millisecond, TV1: true}},
	"kafka-4.4": {Transactions: txn.Options{AbortInterval: 200 * time.Millisecond}},
}

// player replays one recording against its own broker.
type player struct {
	names
	t       *testing.T
	profile string
	options oncelog.Options
	fs      *oncelog.MemFS
	store   *oncelog.Store
	broker  *broker.Broker
	pipes   *pipes
	conns   map[string]net.Conn // by the names that the recording gives them
	step    object
	holds   bool // the recording tests transactions that are decided and not complete
	held    []*log.Log
	late    map[string]chan any // receive the responses of asynchronous requests, by connection
}

// groupOptions corresponds to the configuration of the recorded brokers.
var groupOptions = broker.GroupOptions{SessionMin: 500 * time.Millisecond, Session: 5 * time.Second, Heartbeat: 400 * time.Millisecond}

func newPlayer(t *testing.T, profile string) *player {
	p := &player{t: t, profile: profile, fs: oncelog.NewMemFS(), options: profiles[orElse(profile, "standard")], late: map[string]chan any{}}
	p.names = names{
		start: time.Now().UnixMilli(), numbers: map[string]int64{"$broker": brokerID}, ids: map[string][16]byte{},
		members: map[string]string{}, sent: map[string]bool{}, built: map[string]any{},
	}
	p.clock = func() int64 { return time.Now().UnixMilli() }
	p.open()
	return p
}

func (p *player) open() {
	p.t.Helper()
	p.options.FS = p.fs
	var err error
	if p.store, err = oncelog.Open("data", p.options); err != nil {
		p.t.Fatal(err)
	}
	p.pipes, p.conns = newPipes(), map[string]net.Conn{}
	if p.broker, err = broker.New(p.store, broker.Options{Listener: p.pipes, Store: p.options, AutoCreateTopics: p.profile != "short", Groups: groupOptions}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *player) close() {
	p.t.Helper()
	for _, l := range p.held {
		log.Own(l, owner.Key{}).Thaw()
	}
	for _, c := range p.conns {
		c.Close()
	}
	if err := p.broker.Close(context.Background()); err != nil {
		p.t.Error(err)
	}
	if err := p.store.Close(context.Background()); err != nil {
		p.t.Error(err)
	}
}

// restart closes the store and opens it again, or opens the files as a killed process
// leaves them.
func (p *player) restart(how string) {
	p.t.Helper()
	left := p.fs
	if how == "kill" {
		left = p.fs.KillClone()
	}
	p.close()
	p.fs = left
	p.open()
}

func (p *player) createTopics(topics object) {
	p.t.Helper()
	for name, v := range topics {
		o := v.(object)
		c := oncelog.TopicConfig{Partitions: 1}
		if n, ok := o["partitions"].(int64); ok {
			c.Partitions = int(n)
		}
		configs, _ := o["configs"].(object)
		for key, v := range configs {
			switch fmt.Sprint(key, "=", v) {
			case "retention.ms=-1":
			case "cleanup.policy=compact":
				c.Cleanup = oncelog.CleanupCompact
			case "message.timestamp.type=LogAppendTime":
				c.Timestamps = batch.LogAppendTime
			default:
				p.t.Fatalf("configuration %s=%v: the player does not support it", key, v)
			}
		}
		if err := p.store.CreateTopic(p.t.Context(), p.text(name), c); err != nil {
			p.t.Fatal(err)
		}
	}
	// Create the offsets topic now. Creating it later would release the frozen
	// partitions.
	if err := p.store.Groups().Commit(p.t.Context(), ownGroup, nil, oncelog.CommitOptions{}); err != nil {
		p.t.Fatal(err)
	}
	for _, info := range p.store.Topics() {
		p.ids[named.ReplaceAllString(info.Name, "$$$1")+".id"] = info.ID
	}
}

// ownGroup is the group of the player, which no recording knows.
const ownGroup = "of-the-player"

// holdingEpoch is the coordinator epoch of markers that the recordings write to keep a
// coordinator from completing a transaction: Kafka's partitions then refuse the markers
// of the real coordinator.
const holdingEpoch = 1000

// hold has the same effect on the store's coordinator. That one accepts any coordinator
// epoch and recognises existing markers, so hold freezes the partitions: they refuse
// appends until the end of the recording.
func (p *player) hold(req *kmsg.WriteTxnMarkersRequest) any {
	p.t.Helper()
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		a := kmsg.NewWriteTxnMarkersResponseMarker()
		a.ProducerID = m.ProducerID
		for _, t := range m.Topics {
			answers := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			answers.Topic = t.Topic
			for _, i := range t.Partitions {
				l, err := p.store.Partition(oncelog.TopicPartition{Topic: t.Topic, Index: i})
				if err != nil {
					p.t.Fatal(err)
				}
				log.Own(l, owner.Key{}).Freeze(context.Background())
				p.held = append(p.held, l)
				x := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
				x.Partition = i
				answers.Partitions = append(answers.Partitions, x)
			}
			a.Topics = append(a.Topics, answers)
		}
		resp.Markers = append(resp.Markers, a)
	}
	return p.answer(reflect.ValueOf(resp).Elem())
}

// patience is how long a step is repeated until its expected response arrives. In
// artificial time it costs nothing.
const patience = 15 * time.Second

// play runs one step and returns the response, or nil if the step has none.
func (p *player) play(s object) any {
	p.t.Helper()
	p.step = s
	if ms, ok := s["sleep"].(int64); ok {
		time.Sleep(time.Duration(ms) * time.Millisecond)
		return nil
	}
	if how, ok := s["restart"].(string); ok {
		p.restart(how)
		return nil
	}
	on, _ := s["on"].(string)
	if s["receive"] == true {
		return p.received(s, <-p.late[on])
	}
	if s["async"] == true {
		c, req, late := p.conn(on), p.requestOf(s), make(chan any, 1)
		p.late[on] = late
		go func() { late <- p.exchange(c, req, time.Minute) }()
		time.Sleep(150 * time.Millisecond)
		return nil
	}
	if name, ok := s["disconnect"].(string); ok {
		p.conn(name).Close()
		delete(p.conns, name)
		return nil
	}
	times := int64(1)
	if n, ok := s["repeat"].(int64); ok {
		times = n
	}
	var got any
	for range times {
		got = p.askUntil(s)
	}
	return got
}

// askUntil sends a request again while the response has one of the retriable error codes
// of the step, or while the step waits for another response.
func (p *player) askUntil(s object) any {
	again, _ := s["retry"].([]any)
	wait := patience
	if ms, ok := s["within"].(int64); ok {
		wait = time.Duration(ms) * time.Millisecond
	}
	for end := time.Now().Add(wait); ; time.Sleep(25 * time.Millisecond) {
		got := p.ask(s)
		right, until := len(p.against(s, got)) == 0, s["until"]
		switch {
		case right, !time.Now().Before(end), s["noRetry"] != nil:
			return got
		case until != nil, hasCode(got, again):
		default:
			return got
		}
	}
}

// against returns the differences between a response and that of Kafka. There are none if
// the response equals one of the alternatives of the step.
func (p *player) against(s object, got any) []difference {
	found := compare("", s["expect"], got)
	others, _ := s["or"].([]any)
	for _, other := range others {
		if len(compare("", other, got)) == 0 {
			return nil
		}
	}
	return found
}

// requestOf returns the request of a step.
func (p *player) requestOf(s object) kmsg.Request {
	p.t.Helper()
	name := s["send"].(string)
	key, known := keys[name]
	if !known {
		p.t.Fatalf("there is no request %s", name)
	}
	req := reflect.ValueOf(kmsg.RequestForKey(key))
	defaults(req)
	if body, ok := s["request"].(object); ok {
		if err := p.fill(req.Elem(), body); err != nil {
			p.t.Fatalf("%s: %v", name, err)
		}
	}
	r := req.Interface().(kmsg.Request)
	r.SetVersion(int16(s["version"].(int64)))
	return r
}

// keys has the keys of the requests by the names of their types.
var keys = func() map[string]int16 {
	found := map[string]int16{}
	for key := range kmsg.MaxKey + 1 {
		if req := kmsg.RequestForKey(int16(key)); req != nil {
			name := reflect.TypeOf(req).Elem().Name()
			found[strings.TrimSuffix(name, "Request")] = int16(key)
		}
	}
	return found
}()

// ask sends a request and converts the response to the form of the recordings.
func (p *player) ask(s object) any {
	req := p.requestOf(s)
	if markers, ok := req.(*kmsg.WriteTxnMarkersRequest); ok && p.holds && markers.Markers[0].CoordinatorEpoch == holdingEpoch {
		return p.hold(markers)
	}
	wait := time.Minute
	if s["expect"] == none {
		wait = 100 * time.Millisecond
	}
	on, _ := s["on"].(string)
	return p.received(s, p.exchange(p.conn(on), req, wait))
}

// conn returns the connection with a name.
func (p *player) conn(name string) net.Conn {
	if p.conns[name] == nil {
		p.conns[name] = p.pipes.dial()
	}
	return p.conns[name]
}

// exchange sends a request and returns the response, closed or none.
func (p *player) exchange(c net.Conn, req kmsg.Request, wait time.Duration) any {
	resp, err := exchange(c, req, wait)
	if err != nil {
		p.t.Errorf("%s: %v", kmsg.NameForKey(req.Key()), err)
		return none
	}
	return resp
}

// received converts what a step received to the form of the recordings.
func (p *player) received(s object, resp any) any {
	if word, ok := resp.(string); ok {
		if on, _ := s["on"].(string); word == closed {
			delete(p.conns, on)
		}
		return word
	}
	p.memberEpochs = strings.HasPrefix(reflect.TypeOf(resp).Elem().Name(), "ConsumerGroup")
	got := p.answer(reflect.ValueOf(resp).Elem()).(object)
	if _, lists := resp.(*kmsg.ListGroupsResponse); lists {
		keep(got, func(e object) bool { return e["Group"] != ownGroup })
	}
	if only, ok := s["only"].([]any); ok {
		for field := range got {
			if !slices.Contains(only, any(field)) {
				delete(got, field)
			}
		}
	}
	if ignored, ok := s["ignore"].([]any); ok {
		drop(got, ignored)
	}
	if some, ok := s["names"].([]any); ok {
		keep(got, func(e object) bool { return e["Name"] == nil || slices.Contains(some, e["Name"]) })
	}
	if s["mine"] == true {
		keep(got, func(e object) bool { name, ok := e["Topic"].(string); return !ok || strings.HasPrefix(name, "$") })
	}
	return got
}

// keep removes those elements of lists for which wanted is false, at any depth.
func keep(v any, wanted func(object) bool) {
	o, ok := v.(object)
	if !ok {
		return
	}
	for name, field := range o {
		list, _ := field.([]any)
		for _, e := range list {
			keep(e, wanted)
		}
		if list != nil {
			o[name] = slices.DeleteFunc(list, func(e any) bool { x, ok := e.(object); return ok && !wanted(x) })
		}
	}
}

// drop removes fields with these names at any depth.
func drop(v any, names []any) {
	switch v := v.(type) {
	case object:
		for _, name := range names {
			delete(v, name.(string))
		}
		for _, e := range v {
			drop(e, names)
		}
	case []any:
		for _, e := range v {
			drop(e, names)
		}
	}
}
