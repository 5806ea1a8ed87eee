package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
)

const (
	nameBytesMax = 200
	// lateness is how long a record may take from its timestamp until it is stored, and still find its partner.
	lateness = 5 * time.Second
)

// receipt is the outcome of an order. Each order and each payment is part of exactly one receipt. The table "status" has
// the last receipt of each order, or one with the status "open" while the order or its payment waits.
type receipt struct {
	Order   string `json:"order"`
	Status  string `json:"status"` // "open", "paid", "unpaid", "unordered", or "invalid"
	Ordered uint32 `json:"ordered,omitempty"`
	Paid    uint32 `json:"paid,omitempty"`
}

// half is an order or a payment that waits for its partner.
type half struct {
	Topic string
	Cents uint32
	Milli int64 // the record's timestamp
}

func (h half) time() time.Time { return time.UnixMilli(h.Milli) }

// parse returns the amount of an order or a payment.
func parse(key, value []byte) (cents uint32, err error) {
	if len(key) == 0 || len(key) > nameBytesMax || !utf8.Valid(key) {
		return 0, fmt.Errorf("the name of an order must be a text of 1 to %d bytes", nameBytesMax)
	}
	n, err := strconv.ParseUint(string(value), 10, 32)
	if err != nil { // Its text would quote the whole value.
		return 0, errors.New("the amount must be a whole number of cents")
	}
	return uint32(n), nil
}

// joiner matches orders with their payments. The table "waiting" has the halves that lack their partner. Its changes are
// committed together with the receipts and the positions in the inputs.
type joiner struct {
	window time.Duration
	swept  time.Time // when closeWindows has last read the table
}

func join(ctx context.Context, store *oncelog.Store, window time.Duration) error {
	j := &joiner{window: window}
	return store.RunPipeline(ctx, oncelog.PipelineOptions{
		Group: "join", Topic: "orders", MoreTopics: []string{"payments"}, Tables: []string{"status", "waiting"},
		Tick: j.closeWindows,
	}, j.handle)
}

// handle gets the records of both inputs in no common order, so it compares their timestamps.
func (j *joiner) handle(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
	cents, err := parse(r.Key, r.Value)
	if err != nil { // Returning the error would stop the pipeline at this record for good.
		return sendJSON(out, "receipts", "", receipt{Order: fmt.Sprintf("%s at offset %d", r.Topic, r.Offset), Status: "invalid"})
	}
	order := string(r.Key)
	this := half{Topic: r.Topic, Cents: cents, Milli: r.Timestamp}
	var other half
	stored, err := out.Get("waiting", r.Key)
	if err == nil && stored != nil {
		err = json.Unmarshal(stored, &other)
	}
	switch {
	case err != nil:
		return err
	case stored == nil:
		return keep(out, order, this)
	case other.Topic != this.Topic && this.time().Sub(other.time()).Abs() <= j.window:
		return errors.Join(settle(out, order, this, other), out.Put("waiting", r.Key, nil))
	case this.Milli < other.Milli:
		return settle(out, order, this)
	}
	return errors.Join(settle(out, order, other), keep(out, order, this))
}

// closeWindows gives up waiting for partners. After a restart, caughtUp stays behind the backlog, as the clock would not.
func (j *joiner) closeWindows(_ context.Context, _ int, caughtUp time.Time, out *oncelog.Output) error {
	if caughtUp.Sub(j.swept) < j.window/10 { // Each reads the whole table, which is too much for every tick.
		return nil
	}
	j.swept = caughtUp
	return out.Each("waiting", nil, func(order, stored []byte) error {
		var h half
		if err := json.Unmarshal(stored, &h); err != nil || caughtUp.Sub(h.time()) <= j.window+lateness {
			return err
		}
		return errors.Join(settle(out, string(order), h), out.Put("waiting", order, nil))
	})
}

func keep(out *oncelog.Output, order string, h half) error {
	open := receiptOf(order, h)
	open.Status = "open"
	return errors.Join(putJSON(out, "waiting", order, h), putJSON(out, "status", order, open))
}

// settle sends the receipt for one half or for both.
func settle(out *oncelog.Output, order string, halves ...half) error {
	r := receiptOf(order, halves...)
	return errors.Join(sendJSON(out, "receipts", order, r), putJSON(out, "status", order, r))
}

func receiptOf(order string, halves ...half) receipt {
	r := receipt{Order: order}
	for _, h := range halves {
		if h.Topic == "orders" {
			r.Status = "unpaid"
			r.Ordered = h.Cents
		} else {
			r.Status = "unordered"
			r.Paid = h.Cents
		}
	}
	if len(halves) == 2 {
		r.Status = "paid"
	}
	return r
}

func putJSON(out *oncelog.Output, table, key string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return out.Put(table, []byte(key), text)
}

func sendJSON(out *oncelog.Output, topic, key string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return out.Send(topic, oncelog.Message{Key: []byte(key), Value: text})
}
