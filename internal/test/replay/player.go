package replay

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// Server is a broker that a Player sends requests to.
type Server interface {
	// Dial opens a connection: to the listener with passwords if guarded is set.
	Dial(guarded bool) (net.Conn, error)
	// Restart stops the broker, "clean" or by "kill", and starts it again.
	Restart(how string) error
}

// Options configures a Player.
type Options struct {
	Prefix string    // replaces the $ of names; "": "v00000_"
	Start  time.Time // $now; zero: the time of NewPlayer
	Strict bool      // as the member "strict" of a recording
	// Patience is how long a step waits for a response, and how long it is repeated; 0: 1 min.
	Patience time.Duration
	// Pause is the time that passes after an asynchronous request.
	Pause time.Duration
	// Version returns the version in which the broker gets a request, if it does not have that of
	// the step. The answer has the fields that both versions have. nil: that of the step.
	Version func(key, version int16) int16
	// Intercept returns the response to a request that the broker shall not get, or nil.
	Intercept func(kmsg.Request) kmsg.Response
	// Observe gets the response of each step, unless it is nil.
	Observe func(kmsg.Response)
}

// Player sends the steps of one recording to one broker. It is not safe for concurrent use.
type Player struct {
	options Options
	server  Server
	names   *names
	conns   map[string]*conn // by the names that the recording gives them
}

// NewPlayer returns a player without connections. The caller closes it.
func NewPlayer(s Server, o Options) *Player {
	o.Prefix, o.Patience = cmp.Or(o.Prefix, "v00000_"), cmp.Or(o.Patience, time.Minute)
	if o.Start.IsZero() {
		o.Start = time.Now()
	}
	return &Player{options: o, server: s, names: newNames(o.Prefix, o.Start), conns: map[string]*conn{}}
}

// Close closes the connections.
func (p *Player) Close() {
	for name := range p.conns {
		p.disconnect(name)
	}
}

func (p *Player) disconnect(name string) {
	if c := p.conns[name]; c != nil {
		c.close()
		delete(p.conns, name)
	}
}

// Text returns a text of the recording as the broker gets it.
func (p *Player) Text(s string) string { return p.names.text(s) }

// Ask sends a request that is no part of the recording, on a connection of its own.
func (p *Player) Ask(req kmsg.Request) (kmsg.Response, error) {
	const name = "of the player"
	c, err := p.conn(Object{"on": name})
	if err != nil {
		return nil, err
	}
	resp, err := c.ask(req, p.options.Patience)
	if err != nil {
		p.disconnect(name)
	}
	return resp, err
}

// CreateTopics creates the topics of a recording. They keep their records for ever, because
// timestamps of recordings may be old.
func (p *Player) CreateTopics(topics Object) error {
	if len(topics) == 0 {
		return nil
	}
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: int32(p.options.Patience.Milliseconds())}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		o, _ := topics[name].(Object)
		partitions, _ := o["partitions"].(int64)
		t := kmsg.CreateTopicsRequestTopic{Topic: p.Text(name), NumPartitions: int32(max(partitions, 1)), ReplicationFactor: 1}
		configs := Object{"retention.ms": -1}
		given, _ := o["configs"].(Object)
		maps.Copy(configs, given)
		for key, v := range configs {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(fmt.Sprint(v))})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := p.Ask(req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != errorcode.None {
			return fmt.Errorf("create topic %s: error code %d", t.Topic, t.ErrorCode)
		}
		p.names.ids[p.names.words(t.Topic)+".id"] = t.TopicID
	}
	return nil
}

// Answer is the result of a step.
type Answer struct {
	// Value is an Object, Closed, None or Refused; nil for a step that receives nothing.
	Value any
	// To is the step that sent the request.
	To Object
}

// Play runs one step.
func (p *Player) Play(step Object) (a Answer, err error) {
	if ms, ok := step["sleep"].(int64); ok {
		time.Sleep(time.Duration(ms) * time.Millisecond)
		return a, nil
	}
	if how, ok := step["restart"].(string); ok {
		p.Close()
		return a, p.server.Restart(how)
	}
	if name, ok := step["disconnect"].(string); ok {
		p.disconnect(name)
		return a, nil
	}
	if step["receive"] == true {
		return p.receive(step)
	}
	if step["async"] == true {
		if a, err = p.send(step); step["more"] != true {
			time.Sleep(p.options.Pause)
		}
		return a, err
	}
	times, _ := step["repeat"].(int64)
	for range max(times, 1) {
		if a, err = p.askUntil(step); err != nil {
			break
		}
	}
	return a, err
}

// Answered reports whether the response that a step would receive has arrived.
func (p *Player) Answered(step Object) bool {
	c := p.conns[connOf(step)]
	return c != nil && len(c.in) > 0
}

// Against returns the differences between an answer and what its step expects. There are none
// if the answer equals one of the alternatives of the step.
func (p *Player) Against(step Object, a Answer) []Difference {
	others, _ := step["or"].([]any)
	for _, other := range others {
		if len(compare(other, a.Value, p.options.Strict)) == 0 {
			return nil
		}
	}
	return compare(step["expect"], a.Value, p.options.Strict)
}

// askUntil sends a request again while the answer has one of the retriable error codes of the
// step, or while the step waits for another answer.
func (p *Player) askUntil(step Object) (Answer, error) {
	again, _ := step["retry"].([]any)
	wait := p.options.Patience
	if ms, ok := step["within"].(int64); ok {
		wait = time.Duration(ms) * time.Millisecond
	}
	for end := time.Now().Add(wait); ; time.Sleep(25 * time.Millisecond) {
		a, err := p.send(step)
		if err == nil && a.Value == nil {
			a, err = p.receive(step)
		}
		if err != nil || step["noRetry"] != nil || !time.Now().Before(end) || len(p.Against(step, a)) == 0 {
			return a, err
		}
		if step["until"] == nil && !HasCode(a.Value, func(code int64) bool { return slices.Contains(again, any(code)) }) {
			return a, nil
		}
	}
}

// send sends the request of a step. The answer has a value only if there is nothing to receive.
func (p *Player) send(step Object) (Answer, error) {
	a := Answer{To: step}
	req, err := p.names.request(step)
	if err != nil {
		return a, err
	}
	if p.options.Intercept != nil {
		if resp := p.options.Intercept(req); resp != nil {
			a.Value = p.describe(resp, step)
			return a, nil
		}
	}
	if p.options.Version != nil {
		if v := p.options.Version(req.Key(), req.GetVersion()); v != req.GetVersion() {
			if req, err = reencode(req, kmsg.RequestForKey(req.Key())); err != nil {
				return a, err
			}
			req.SetVersion(v)
		}
	}
	c, err := p.conn(step)
	if c != nil {
		c.send(req, step)
	} else if err == nil {
		a.Value = Refused
	}
	return a, err
}

// receive waits for the next response on the connection of a step.
func (p *Player) receive(step Object) (Answer, error) {
	a := Answer{Value: Closed, To: step}
	c := p.conns[connOf(step)]
	if c == nil {
		return a, nil
	}
	if len(c.pending) > 0 {
		a.To = c.pending[0].step
	}
	wait := p.options.Patience
	if ms, ok := step["within"].(int64); ok && step["receive"] != nil {
		wait = time.Duration(ms) * time.Millisecond
	}
	if step["expect"] == None {
		wait = 100 * time.Millisecond
	}
	got, err := c.receive(wait)
	resp, ok := got.(kmsg.Response)
	if err != nil || !ok {
		if a.Value = got; got == Closed && len(c.pending) == 0 {
			p.disconnect(connOf(step))
		}
		return a, err
	}
	if v := int16(a.To["version"].(int64)); p.options.Version != nil && p.options.Version(resp.Key(), v) != v {
		resp.SetVersion(v)
		if resp, err = reencode(resp, kmsg.ResponseForKey(resp.Key())); err != nil {
			return a, err
		}
	}
	a.Value = p.describe(resp, a.To)
	return a, nil
}

// message is a request or a response.
type message interface {
	GetVersion() int16
	SetVersion(int16)
	AppendTo([]byte) []byte
	ReadFrom([]byte) error
}

// reencode copies those fields of a message that its version has.
func reencode[M message](from, to M) (M, error) {
	to.SetVersion(from.GetVersion())
	return to, to.ReadFrom(from.AppendTo(nil))
}

// connOf returns the name of the connection of a step.
func connOf(step Object) string {
	name, _ := step["on"].(string)
	if user, ok := step["as"].(string); ok {
		return name + " as " + user
	}
	return name
}

// conn returns the connection of a step, or nil if the broker refuses the login.
func (p *Player) conn(step Object) (*conn, error) {
	name := connOf(step)
	if c := p.conns[name]; c != nil {
		return c, nil
	}
	user, guarded := step["as"].(string)
	nc, err := p.server.Dial(guarded)
	if err != nil {
		return nil, err
	}
	c := newConn(nc)
	if guarded && user != Stranger {
		mechanism, _ := step["mechanism"].(string)
		if ok, err := c.logIn(mechanism, p.Text(user), p.options.Patience); !ok {
			c.close()
			return nil, err
		}
	}
	p.conns[name] = c
	return c, nil
}

// describe converts a response to the form of the recordings, with the parts that the step of
// its request selects.
func (p *Player) describe(resp kmsg.Response, step Object) Object {
	ignored, _ := step["ignore"].([]any)
	d := describer{names: p.names, api: APIName(resp.Key()), strict: p.options.Strict, ignored: ignored}
	d.conn, _ = step["on"].(string)
	if step["mine"] == true || d.api == "ListGroups" {
		keepMine(resp, p.options.Prefix)
	}
	if fetched, ok := resp.(*kmsg.ShareFetchResponse); ok && !strings.Contains(compact(step["request"]), "AcknowledgeTypes") {
		dropIdle(fetched)
	}
	if p.options.Observe != nil {
		p.options.Observe(resp)
	}
	got := d.response(resp)
	if only, ok := step["only"].([]any); ok {
		maps.DeleteFunc(got, func(field string, _ any) bool { return !slices.Contains(only, any(field)) })
	}
	if some, ok := step["names"].([]any); ok {
		keepNamed(got, some)
	}
	return got
}
