package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

const (
	bodyBytesMax = 64 << 10
	waitMax      = time.Minute      // of a long poll
	handleMax    = 10 * time.Second // for which a request waits until the pipeline has handled its record
)

// api has the handlers. All requests share its producer, so that their records share batches and flushes.
type api struct {
	running  context.Context // ends when the service stops
	store    *oncelog.Store
	producer *oncelog.Producer
	status   *oncelog.Table // of each order
}

func newAPI(running context.Context, store *oncelog.Store, producer *oncelog.Producer, status *oncelog.Table) http.Handler {
	a := &api{running: running, store: store, producer: producer, status: status}
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{order}", answer(func(r *http.Request) (any, error) { return a.post(r, "orders") }))
	mux.Handle("POST /payments/{order}", answer(func(r *http.Request) (any, error) { return a.post(r, "payments") }))
	mux.Handle("GET /orders/{order}", answer(a.get))
	mux.Handle("PUT /prices", answer(a.putPrices))
	mux.Handle("GET /topics/{topic}", answer(a.poll))
	return http.MaxBytesHandler(mux, bodyBytesMax)
}

var (
	errKeyReused = errors.New("this Idempotency-Key was used for another request: give each request its own")
	errNoOrder   = errors.New("there is no such order")
)

// get returns the committed status of an order.
func (a *api) get(r *http.Request) (any, error) {
	status, err := a.status.Get(r.Context(), []byte(r.PathValue("order")))
	if err == nil && status == nil {
		err = errNoOrder
	}
	return json.RawMessage(status), err
}

// post stores an order or a payment once, however often the client repeats its request, and returns its result.
func (a *api) post(r *http.Request, topic string) (any, error) {
	amount, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, mistake{err}
	}
	m := oncelog.Message{Key: []byte(r.PathValue("order")), Value: amount}
	if _, err := parse(m.Key, m.Value); err != nil {
		return nil, mistake{err}
	}
	id := r.Header.Get("Idempotency-Key")
	if id == "" || len(id) > nameBytesMax {
		return nil, mistake{fmt.Errorf("the header Idempotency-Key must name the request in 1 to %d bytes", nameBytesMax)}
	}
	ack, isRepeat, err := a.producer.SendOnce(r.Context(), topic, id, m)
	if err != nil {
		return nil, err
	}
	if isRepeat {
		first, err := ack.Record(r.Context())
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(first.Key, m.Key) || !bytes.Equal(first.Value, m.Value) {
			return nil, errKeyReused
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), handleMax)
	defer cancel()
	defer context.AfterFunc(a.running, cancel)() // The pipeline stops with the service.
	if err := ack.WaitHandled(ctx, "join"); err != nil {
		return nil, err
	}
	result, err := a.status.Get(ctx, m.Key)
	if err != nil {
		return nil, err
	}
	offset, err := ack.Wait(ctx) // It returns at once, because the record is durable.
	return map[string]any{"offset": offset, "repeat": isRepeat, "result": json.RawMessage(result)}, err
}

// putPrices changes several prices, all or none. A repeat sets the same prices, so it needs no request id.
func (a *api) putPrices(r *http.Request) (any, error) {
	var prices map[string]uint32
	if err := json.NewDecoder(r.Body).Decode(&prices); err != nil {
		return nil, mistake{err}
	}
	err := a.store.Transact(r.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
		for item, cents := range prices {
			if _, err := tx.Send(ctx, "prices", oncelog.Message{Key: []byte(item), Value: fmt.Append(nil, cents)}); err != nil {
				return err
			}
		}
		return nil
	})
	return map[string]any{"changed": len(prices)}, err
}

// page is the answer to a poll. The client passes Next as "from" to its next one.
type page struct {
	Records []keyValue `json:"records"`
	Next    int64      `json:"next"`
}

type keyValue struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// poll returns up to 100 committed records from the offset "from" on. It waits for the first one for the time "wait".
func (a *api) poll(r *http.Request) (any, error) {
	from, badFrom := strconv.ParseUint(cmp.Or(r.FormValue("from"), "0"), 10, 63)
	wait, badWait := time.ParseDuration(cmp.Or(r.FormValue("wait"), "0s"))
	if err := errors.Join(badFrom, badWait); err != nil {
		return nil, mistake{err}
	}
	tp := oncelog.TopicPartition{Topic: r.PathValue("topic")}
	if tp.Internal() {
		return nil, oncelog.ErrUnknownPartition
	}
	// A reader serves one goroutine, so each request has its own.
	reader, err := a.store.NewReader(oncelog.ReaderOptions{
		Partitions: []oncelog.TopicPartition{tp}, Start: oncelog.AtOffset(int64(from)),
	})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	ctx, cancel := context.WithTimeout(r.Context(), min(wait, waitMax))
	defer cancel()
	defer context.AfterFunc(a.running, cancel)() // A stop does not wait for long polls.
	records, err := reader.Poll(ctx, 100)
	if err != nil && !errors.Is(err, ctx.Err()) {
		return nil, err
	}
	p := page{Records: []keyValue{}, Next: int64(from)}
	for _, record := range records {
		p.Records = append(p.Records, keyValue{Key: string(record.Key), Value: string(record.Value)})
		p.Next = record.Offset + 1
	}
	return p, nil
}

// answer turns the result of a handler into JSON, or its error into a status code.
func answer(handle func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		result, err := handle(r)
		if err != nil {
			status := statusOf(err)
			if status >= 500 && r.Context().Err() == nil {
				slog.Warn("a request has failed", "path", r.URL.Path, "error", err)
			}
			http.Error(w, err.Error(), status)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(result) // It fails only if the client has left.
	}
}

// mistake is an error in a request.
type mistake struct{ error }

func (m mistake) Unwrap() error { return m.error }

// statusOf distinguishes the client's mistakes from the failures after which it should repeat its request.
func statusOf(err error) int {
	_, isLong := errors.AsType[*http.MaxBytesError](err)
	_, isMistake := errors.AsType[mistake](err)
	switch {
	case isLong, errors.Is(err, batch.ErrTooLarge), errors.Is(err, batch.ErrDecompressedTooLarge), errors.Is(err, oncelog.ErrBatchTooLarge):
		return http.StatusRequestEntityTooLarge
	case isMistake, errors.Is(err, batch.ErrInvalidRecord), errors.Is(err, batch.ErrInvalidTimestamp):
		return http.StatusBadRequest
	case errors.Is(err, errKeyReused):
		return http.StatusUnprocessableEntity
	case errors.Is(err, errNoOrder), errors.Is(err, oncelog.ErrUnknownPartition):
		return http.StatusNotFound
	case errors.Is(err, oncelog.ErrOffsetOutOfRange):
		return http.StatusRequestedRangeNotSatisfiable
	}
	return http.StatusServiceUnavailable
}
