package differential

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/replay"
)

// trial plays one sequence: each step first with Kafka, then with oncelog.
type trial struct {
	run         *Run
	sequence    sequence
	kafka, ours *replay.Player
	counts      bool // its answers count for the coverage

	steps    []any // with Kafka's answers
	moves    int   // how many have begun
	findings []finding
	ended    bool   // the brokers are in different states
	known    string // the known difference that has ended the sequence, or ""
	trimmed  bool   // records of the share group were deleted
	err      error  // of Kafka, or of the sequence

	appendTime bool // a topic with records may have LogAppendTime
}

// finding is a difference that is not intended.
type finding struct {
	replay.Difference
	api          string
	version      any
	steps, moves int // the lengths of the recording and of the sequence up to it
}

// varying matches the parts of a path that do not make a difference another one.
var varying = regexp.MustCompile(`\[[^\]]*\]`)

// kind returns a text that is the same for findings that probably have the same cause.
func (f *finding) kind() string {
	kind := f.api + " " + varying.ReplaceAllString(f.Path, "")
	if f.In("ErrorCode") {
		return fmt.Sprintf("%s %v %v", kind, f.Want, f.Got)
	}
	if f.Path == "" {
		return fmt.Sprintf("%s%v %v", kind, outcome(f.Want), outcome(f.Got))
	}
	return kind
}

func outcome(answer any) any {
	if _, ok := answer.(object); ok {
		return "answered"
	}
	return answer
}

// try plays a sequence with fresh names. It returns an error if a broker cannot be used any more.
func (r *Run) try(s sequence, counts bool) (*trial, error) {
	r.trials++
	o := replay.Options{Prefix: r.prefix(), Start: time.Now(), Strict: true, Patience: r.Patience}
	t := &trial{run: r, sequence: s, counts: counts, ours: replay.NewPlayer(r.Ours, o)}
	o.Version = r.versionOfKafka
	t.kafka = replay.NewPlayer(r.Kafka, o)
	defer t.kafka.Close()
	defer t.ours.Close()
	if err := errors.Join(t.kafka.CreateTopics(topics), t.ours.CreateTopics(topics), r.awaitMetadata(t.kafka)); err != nil {
		return t, err
	}
	m := newModel(s.members)
	for _, move := range s.moves {
		if t.ended {
			break
		}
		t.moves++
		move.do(&gen{Rand: rand.New(rand.NewPCG(move.seed, 0)), model: m, trial: t, user: move.user})
	}
	return t, errors.Join(cleanUp(t.kafka), cleanUp(t.ours))
}

func (t *trial) fail(err error) {
	if err != nil && !t.ended {
		t.ended, t.err = true, fmt.Errorf("step %d: %w", len(t.steps), err)
	}
}

// endAt ends the sequence at a known difference, after which the brokers are in different states.
func (t *trial) endAt(known string) {
	if !t.ended {
		t.ended, t.known = true, known
	}
}

// play runs a step with both brokers, and returns Kafka's answer.
func (t *trial) play(step object) any {
	if t.ended {
		return nil
	}
	if request, ok := t.sequence.replaced[len(t.steps)]; ok && step["request"] != nil {
		step["request"] = request
	}
	step, err := normal(step)
	t.fail(err)
	t.steps = append(t.steps, step)
	if t.isStamped(step) {
		time.Sleep(time.Millisecond)
	}
	want := t.askKafka(step)
	if t.ended {
		return nil
	}
	got, err := t.ours.Play(step)
	if err != nil {
		got = replay.Answer{Value: "error: " + err.Error(), To: step}
	}
	if got.Value != nil {
		t.compare(step, got)
	}
	t.awaitOurMarkers(step)
	if t.counts && want.Value != nil {
		t.run.coverage.count(want)
	}
	return want.Value
}

// isStamped reports whether a step may append a batch with a time from the broker's clock. Such a step must begin in a later
// millisecond than the last one has ended in. ListOffsets returns the first record with the greatest timestamp, so its answer
// would otherwise depend on whether a broker has run both steps within one millisecond.
func (t *trial) isStamped(step object) bool {
	switch step["send"] {
	case "EndTxn", "InitProducerID", "WriteTxnMarkers":
		return true
	case "Produce":
		return t.appendTime
	}
	return false
}

// awaitOurMarkers waits until all connections to oncelog see the markers of a step. Like Kafka, oncelog answers once the
// decision is durable, but it describes a transaction only when its markers are visible.
func (t *trial) awaitOurMarkers(step object) {
	isEnd := step["send"] == "EndTxn" || step["send"] == "InitProducerID"
	if isEnd && !t.ended {
		_, err := t.ours.Ask(&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{t.ours.Text("$txn"), t.ours.Text("$txn2")}})
		t.fail(err)
	}
}

// normal returns a copy of a step with the types that a parsed recording has.
func normal(step object) (object, error) {
	b, err := json.Marshal(step)
	if err != nil {
		return nil, err
	}
	v, err := replay.Parse(b)
	step, _ = v.(object)
	return step, err
}

// askKafka runs a step with Kafka, records the answer, and waits until the step has its effect.
func (t *trial) askKafka(step object) replay.Answer {
	until, waits := step["until"]
	delete(step, "until") // the move has waited for Kafka already
	a, err := t.kafka.Play(step)
	if t.fail(err); a.Value == replay.None {
		t.fail(fmt.Errorf("no answer of Kafka to %v", a.To["send"]))
	}
	if waits {
		step["until"], step["within"] = until, t.run.Patience.Milliseconds()/4
	}
	if a.Value != nil {
		step["expect"] = a.Value
	}
	if !t.ended {
		t.fail(t.run.settle(t.kafka, step))
	}
	return a
}

func (t *trial) compare(step object, got replay.Answer) {
	api, _ := got.To["send"].(string)
	if t.showsLateStart(api, step["expect"], got.Value) {
		t.endAt("Kafka keeps deleted records in the window of a share group")
		return
	}
	for _, d := range t.ours.Against(step, got) {
		if row := t.run.Intended.Find("", got.To, step["expect"], d); row != nil {
			if d.Parts(api) {
				t.endAt(row.String())
			}
			continue
		}
		t.findings = append(t.findings, finding{d, api, got.To["version"], len(t.steps), t.moves})
		t.ended = t.ended || d.Parts(api) || !replay.Reads(api) && !d.In("ErrorCode")
	}
}

// groupState returns the state of the classic group $g in Kafka, or "".
func (t *trial) groupState() string {
	if t.ended {
		return ""
	}
	resp, err := t.kafka.Ask(&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{t.kafka.Text("$g")}})
	if t.fail(err); err != nil {
		return ""
	}
	return resp.(*kmsg.DescribeGroupsResponse).Groups[0].State
}

// ongoing reports whether a transaction of the sequence is ongoing in Kafka.
func (t *trial) ongoing() bool {
	if t.ended {
		return false
	}
	is, err := hasTransaction(t.kafka, "Ongoing")
	t.fail(err)
	return is
}

// parked waits until Kafka has answered a JoinGroup or has begun a rebalance for it, and reports
// whether the request waits for that.
func (t *trial) parked(receive object) (parked bool) {
	if last, _ := t.steps[len(t.steps)-1].(object); last["expect"] != nil { // the login failed
		return false
	}
	t.fail(t.run.await("JoinGroup has an effect", func() (bool, error) {
		if t.ended || t.kafka.Answered(receive) {
			return true, nil
		}
		parked = t.groupState() == preparing
		return parked, nil
	}))
	return parked
}
