package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// Explain adds the broker's messages to an error that has only their error code, and the remedy to a failed
// connection or a refusal by ACLs. Within calls it, so only the errors of other calls need it. It returns nil for nil.
func (f *Flags) Explain(err error) error {
	err = f.causes.explain(err)
	if remedy := f.remedy(err); remedy != "" && !strings.Contains(err.Error(), remedy) {
		return fmt.Errorf("%w\n%s", err, remedy)
	}
	return err
}

// causes has the error messages that brokers have sent to a command, and its failed connections.
type causes struct {
	mu       sync.Mutex
	messages map[int16][]string // by error code: the different ones of the latest response with that code
	last     string             // the latest error after which the client library tries again
	lastAt   time.Time
	attempts map[string]attempt // by address: the latest attempt to connect, unless it has succeeded
}

// attempt is an attempt to connect that has not succeeded.
type attempt struct {
	err error     // nil: no attempt has got an answer
	at  time.Time // when it began or failed
}

// messagesMax limits the messages for one error code, and the addresses in one error.
const messagesMax = 3

// observe is an Observer.
func (c *causes) observe(_ string, response kmsg.Response) {
	var found map[int16][]string
	EachError(response, func(code int16, message string) {
		if found == nil {
			found = map[int16][]string{}
		}
		list := found[code]
		if message = ui.InertLine(message); message != "" && len(list) < messagesMax && !slices.Contains(list, message) {
			list = append(list, message)
		}
		found[code] = list
	})
	if found == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.messages == nil {
		c.messages = map[int16][]string{}
	}
	for code, list := range found {
		c.messages[code] = list
		if known := kerr.TypedErrorForCode(code); known.Retriable {
			c.last, c.lastAt = strings.Join(append([]string{known.Message}, list...), ": "), time.Now()
		}
	}
}

func (c *causes) explain(err error) error {
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, code := range slices.Sorted(maps.Keys(c.messages)) {
		list := c.messages[code]
		shown := slices.ContainsFunc(list, func(m string) bool { return strings.Contains(err.Error(), m) })
		if len(list) > 0 && !shown && errors.Is(err, kerr.ErrorForCode(code)) {
			err = fmt.Errorf("%w (the broker says: %s)", err, strings.Join(list, "; "))
		}
	}
	return err
}

// retried returns the latest error after which the client library has tried again, or "" if none is that recent.
func (c *causes) retried(within time.Duration) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastAt) > within {
		return ""
	}
	return c.last
}

// watch returns a dialer that records the attempts of another one.
func (c *causes) watch(dial dialer) dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c.attempted(address, nil)
		conn, err := dial(ctx, network, address)
		switch {
		case err == nil:
			c.mu.Lock()
			delete(c.attempts, address)
			c.mu.Unlock()
		case ctx.Err() == nil: // Otherwise the command has ended the attempt.
			c.attempted(address, err)
		}
		return conn, err
	}
}

// attempted records an attempt to connect. With a nil error, the address keeps its earlier error.
func (c *causes) attempted(address string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempts == nil {
		c.attempts = map[string]attempt{}
	}
	c.attempts[address] = attempt{err: cmp.Or(err, c.attempts[address].err), at: time.Now()}
}

// unreached describes the addresses to which the attempts of the recent timeout have not connected.
func (c *causes) unreached(timeout time.Duration) (failures []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range slices.Sorted(maps.Keys(c.attempts)) {
		a := c.attempts[address]
		if time.Since(a.at) > timeout+dialMax || len(failures) == messagesMax {
			continue
		}
		reason := "no answer"
		if failed, isNetwork := errors.AsType[*net.OpError](a.err); isNetwork {
			reason = failed.Err.Error() // The outer error repeats the address.
		} else if a.err != nil {
			reason = a.err.Error()
		}
		failures = append(failures, ui.InertLine(fmt.Sprintf("cannot connect to %s: %s", address, strings.TrimPrefix(reason, "connect: "))))
	}
	return failures
}

// EachError calls visit for every error code in a response, with its message, or with "" if it has none.
func EachError(response kmsg.Response, visit func(code int16, message string)) {
	produced, isProduce := response.(*kmsg.ProduceResponse)
	if !isProduce {
		eachErrorIn(reflect.ValueOf(response).Elem(), visit)
		return
	}
	for _, t := range produced.Topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.ErrorCode != 0 {
				visit(p.ErrorCode, produceMessage(p))
			}
		}
	}
}

// produceMessage returns the message about a batch, with that about its first bad record, which can be the only
// one with the cause.
func produceMessage(p *kmsg.ProduceResponseTopicPartition) (message string) {
	if p.ErrorMessage != nil {
		message = *p.ErrorMessage
	}
	if len(p.ErrorRecords) == 0 {
		return message
	}
	if first := p.ErrorRecords[0].ErrorMessage; first != nil && !strings.Contains(message, *first) {
		return strings.TrimPrefix(message+": "+*first, ": ")
	}
	return message
}

func eachErrorIn(v reflect.Value, visit func(code int16, message string)) {
	for i := range v.NumField() {
		switch f := v.Field(i); f.Kind() {
		case reflect.Int16:
			prefix, isCode := strings.CutSuffix(v.Type().Field(i).Name, "ErrorCode")
			if !isCode || f.Int() == 0 {
				continue
			}
			message := ""
			if text := v.FieldByName(prefix + "ErrorMessage"); text.Kind() == reflect.Pointer && !text.IsNil() {
				message = text.Elem().String()
			}
			visit(int16(f.Int()), message)
		case reflect.Slice:
			for k := 0; f.Type().Elem().Kind() == reflect.Struct && k < f.Len(); k++ {
				eachErrorIn(f.Index(k), visit)
			}
		}
	}
}
