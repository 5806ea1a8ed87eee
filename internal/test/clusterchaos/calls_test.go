package clusterchaos

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
)

// verb is what a call asks for.
type verb string

const (
	verbAppend   verb = "append"             // a record with Value; returns its offset
	verbAppendIf verb = "conditional append" // the same, if it gets the offset Expect
	verbEnd      verb = "read of the end"    // returns the high watermark
	verbCommit   verb = "commit of offsets"  // of Value, for the group
	verbFetch    verb = "read of offsets"    // returns the committed offset, or -1
)

func (v verb) appends() bool { return v == verbAppend || v == verbAppendIf }
func (v verb) ofGroup() bool { return v == verbCommit || v == verbFetch }

// outcome is what a client knows of a call or a transaction.
type outcome string

const (
	done     outcome = "done"
	conflict outcome = "conflict" // the partition has another end, which is returned
	refused  outcome = "refused"  // it must have no effect
	unknown  outcome = "unknown"  // it may take effect at any later time
)

// request is about one partition of callsTopic.
type request struct {
	Verb          verb
	Partition     int32
	Value, Expect int64 // no two requests have the same Value
}

type answer struct {
	Outcome outcome
	Offset  int64
	Error   string // from which the outcome was derived
}

// call is one request to one node, which is never repeated.
type call struct {
	request
	answer
	Caller, Node int
	Begin, End   time.Duration
}

func (c call) line() string {
	return fmt.Sprintf("%.6f %.6f node %d caller %d %+v %+v", c.Begin.Seconds(), c.End.Seconds(), c.Node, c.Caller, c.request, c.answer)
}

var errNotLinearizable = errors.New("not linearizable")

// model returns the model of a number, which is the end of a partition or a committed offset.
func model(first int64) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return first },
		Step: func(state, input, _ any) (bool, any) {
			now, c := state.(int64), input.(call)
			switch {
			case c.Verb == verbCommit:
				return true, c.Value
			case c.Outcome == conflict:
				return c.Offset == now && c.Expect != now, now
			case c.Verb.appends():
				return c.Offset == now && (c.Verb == verbAppend || c.Expect == now), now + 1
			}
			return c.Offset == now, now
		},
		DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
	}
}

// checkCalls checks the calls against the final records, and each partition's against the models.
// If that fails and page is not empty, it draws them there.
func checkCalls(calls []call, final content, page string) error {
	for index := range int32(topics[callsTopic]) {
		mine := slices.DeleteFunc(slices.Clone(calls), func(c call) bool { return c.Partition != index })
		ofLog, err := settleAppends(mine, final[partition{callsTopic, index}])
		if err == nil {
			err = linearize("appends and ends", model(0), ofLog, page)
		}
		var ofGroup []call
		if err == nil {
			ofGroup, err = settleCommits(mine)
		}
		if err == nil {
			err = linearize("committed offsets", model(-1), ofGroup, page)
		}
		if err != nil {
			return fmt.Errorf("%s/%d: %w", callsTopic, index, err)
		}
	}
	return nil
}

// settleAppends returns the calls about a log that had an effect or a result. The final records show
// what became of an append whose outcome is unknown.
func settleAppends(calls []call, records []record) (settled []call, err error) {
	stored := map[string]int64{}
	for _, r := range records {
		if _, twice := stored[r.Value]; twice {
			return nil, fmt.Errorf("%w: %+v", errDoubled, r)
		}
		stored[r.Value] = r.Offset
	}
	for _, c := range calls {
		value := strconv.FormatInt(c.Value, 10)
		offset, found := stored[value]
		switch {
		case c.Verb.ofGroup():
			continue
		case !c.Verb.appends():
		case c.Outcome == done && (!found || offset != c.Offset):
			return nil, fmt.Errorf("%w: %+v", errLost, c)
		case c.Outcome == done:
			delete(stored, value)
		case c.Outcome == unknown && found:
			c.Outcome, c.Offset, c.End = done, offset, math.MaxInt64
			delete(stored, value)
		}
		if c.Outcome == done || c.Outcome == conflict {
			settled = append(settled, c)
		}
	}
	for value, offset := range stored {
		return nil, fmt.Errorf("%w: %q at offset %d", errRefusedStored, value, offset)
	}
	return settled, nil
}

// settleCommits returns the calls about a group that had an effect or a result. A commit whose
// outcome is unknown is left out unless it was read, since it can be the last of all calls then. A refused
// commit that was read gets its own error: without it the read would only appear as not linearizable.
func settleCommits(calls []call) (settled []call, err error) {
	read := map[int64]bool{}
	for _, c := range calls {
		if c.Verb == verbFetch && c.Outcome == done {
			read[c.Offset] = true
		}
	}
	for _, c := range calls {
		if c.Verb == verbCommit && c.Outcome == refused && read[c.Value] {
			return nil, fmt.Errorf("%w: %s", errRefusedStored, c.line())
		}
		if c.Verb == verbCommit && c.Outcome == unknown && read[c.Value] {
			c.Outcome, c.End = done, math.MaxInt64
		}
		if c.Verb.ofGroup() && c.Outcome == done {
			settled = append(settled, c)
		}
	}
	return settled, nil
}

func linearize(what string, m porcupine.Model, calls []call, page string) error {
	var history []porcupine.Operation
	for _, c := range calls {
		history = append(history, porcupine.Operation{ClientId: c.Caller, Input: c, Call: int64(c.Begin), Return: int64(c.End)})
	}
	switch porcupine.CheckOperationsTimeout(m, history, patience) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf("%d %s were not checked within %v", len(calls), what, patience)
	}
	_, info := porcupine.CheckOperationsVerbose(m, history, patience)
	err := fmt.Errorf("%s are %w, from %+v on", what, errNotLinearizable, firstMisfit(calls, info))
	if page == "" {
		return err
	}
	return errors.Join(fmt.Errorf("%w: see %s", err, page), porcupine.VisualizePath(m, info, page))
}

// firstMisfit returns the call that returned first of those outside the longest order that was found.
func firstMisfit(calls []call, info porcupine.LinearizationInfo) (first call) {
	var longest []int
	for _, order := range slices.Concat(info.PartialLinearizations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	longest = slices.Sorted(slices.Values(longest)) // the drawing needs the order
	for i, c := range calls {
		if _, fits := slices.BinarySearch(longest, i); !fits && (first.Verb == "" || c.End < first.End) {
			first = c
		}
	}
	return first
}
