package main

import (
	"context"
	"encoding/json"
	"errors"
	"expvar"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// This file has the guide's code for producer ids, another protocol and metrics, and its tests.

// Append accepts non-transactional batches with ids that the coordinator has not assigned, such as those that you
// mirror from another broker. But a partition recognizes duplicates by id, epoch and sequence numbers alone. If a local
// client already has that id, the batch of either producer can be reported as a Duplicate and not be stored. Kafka
// clients and your own appends do not notice this, so give mirrored producers local ids, as mirror does.
//
// To recognize retries after a restart, store the map too. Do not mirror transactions into a store. Append refuses
// their batches, and startup can abort those that were copied in another way.
//
// If a mirrored batch takes the id of a local transactional producer anyway, run its transaction again, and restart the
// producer if it is a Kafka client.

// mirror appends a batch from another broker. ids maps that broker's producer ids to local ones.
func mirror(ctx context.Context, store *oncelog.Store, ids map[int64]int64, tp oncelog.TopicPartition, b batch.Batch) error {
	if from := b.Producer(); from.ID >= 0 {
		if _, known := ids[from.ID]; !known {
			local, err := store.Transactions().NewProducerID(ctx)
			if err != nil {
				return err
			}
			ids[from.ID] = local.ID
		}
		batch.Retarget(b, batch.Producer{ID: ids[from.ID], Epoch: from.Epoch}, b.BaseSequence())
	}
	b.Stamp(0, batch.None) // The partition assigns the offsets and the leader epoch.
	_, err := store.Append(ctx, tp, b, oncelog.AppendOptions{})
	return err
}

// post stores the body of a request as a record, and responds with its offset.
func post(producer *oncelog.Producer, w http.ResponseWriter, r *http.Request) error {
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	if err != nil {
		return err
	}
	acks, err := producer.SendAndWait(r.Context(), r.PathValue("topic"), oncelog.Message{Value: value})
	if err != nil {
		return err
	}
	offset, err := acks[0].Wait(r.Context()) // It returns at once, because the record is durable.
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, offset)
	return err
}

// get responds with up to 100 records from an offset on. It waits for the first one.
func get(store *oncelog.Store, w http.ResponseWriter, r *http.Request) error {
	offset, err := strconv.ParseInt(r.FormValue("offset"), 10, 64)
	if err != nil {
		return err
	}
	reader, err := store.NewReader(oncelog.ReaderOptions{
		Partitions: []oncelog.TopicPartition{{Topic: r.PathValue("topic")}},
		Start:      oncelog.AtOffset(offset),
		Isolation:  oncelog.ReadCommitted,
	})
	if err != nil {
		return err
	}
	defer reader.Close()
	records, err := reader.Poll(r.Context(), 100)
	if err != nil {
		return err
	}
	for _, record := range records {
		if _, err := fmt.Fprintf(w, "%d %q\n", record.Offset, record.Value); err != nil {
			return err
		}
	}
	return nil
}

// metricsOf returns a variable for expvar.Publish, which shows it at /debug/vars.
func metricsOf(store *oncelog.Store) expvar.Func {
	return func() any {
		m := store.Metrics()
		return map[string]any{
			"appended_bytes":       m.AppendedBytes,
			"unhealthy_partitions": m.Refused + m.Latched + m.Damaged,
			"disk_full":            m.Full,
			"journal_failed":       m.JournalErr != nil,
			"ongoing_transactions": store.Transactions().Metrics().Ongoing,
		}
	}
}

var orders = oncelog.TopicPartition{Topic: "orders"}

func newStore(t *testing.T) *oncelog.Store {
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	t.Cleanup(func() { check(store.Close(context.Background())) })
	check(store.CreateTopic(t.Context(), orders.Topic, oncelog.TopicConfig{}))
	return store
}

func batchOf(p batch.Producer, sequence int32, value string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: p, BaseSequence: sequence, LeaderEpoch: batch.None})
	w.Add(time.Now().UnixMilli(), nil, []byte(value))
	return must(w.Finish())
}

// The other broker has a producer with the id of a local one. Its batches are stored, and a retry is not.
func TestGuide_Mirror(t *testing.T) {
	ctx, store := t.Context(), newStore(t)
	shared := must(store.Transactions().NewProducerID(ctx))
	must(store.Append(ctx, orders, batchOf(shared, 0, "local"), oncelog.AppendOptions{}))

	ids := map[int64]int64{}
	for _, b := range []batch.Batch{
		batchOf(shared, 0, "first"),
		batchOf(shared, 0, "first"),
		batchOf(shared, 1, "second"),
		batchOf(batch.NoProducer, batch.None, "plain"),
	} {
		b.Stamp(700, 3) // as the other broker has stored it
		check(mirror(ctx, store, ids, orders, b))
	}

	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: orders.Topic}))
	defer reader.Close()
	var values []string
	for record, err := range reader.Records(ctx) {
		check(err)
		values = append(values, string(record.Value))
	}
	if got, want := strings.Join(values, " "), "local first second plain"; got != want {
		t.Errorf("the partition has %q, want %q", got, want)
	}
}

func TestGuide_HTTP(t *testing.T) {
	ctx, store := t.Context(), newStore(t)
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	defer producer.Close(ctx)
	serve := func(ctx context.Context, method, topic, query, body string) (string, error) {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, "/"+query, strings.NewReader(body))
		r.SetPathValue("topic", topic)
		var err error
		if method == http.MethodPost {
			err = post(producer, w, r)
		} else {
			err = get(store, w, r)
		}
		return w.Body.String(), err
	}
	for i, value := range []string{"apples", "pears", "plums"} {
		if got, err := serve(ctx, http.MethodPost, "orders", "", value); err != nil || got != fmt.Sprintln(i) {
			t.Errorf("POST returns %q and %v, want offset %d", got, err, i)
		}
	}
	if got, err := serve(ctx, http.MethodGet, "orders", "?offset=1", ""); err != nil || got != "1 \"pears\"\n2 \"plums\"\n" {
		t.Errorf("GET returns %q and %v", got, err)
	}
	if _, err := serve(ctx, http.MethodPost, "unknown", "", "figs"); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("POST to an unknown topic returns %v", err)
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	if _, err := serve(short, http.MethodGet, "orders", "?offset=3", ""); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("GET at the end of the partition returns %v", err)
	}
}

func TestGuide_Metrics(t *testing.T) {
	store := newStore(t)
	variable := metricsOf(store)
	b := batchOf(batch.NoProducer, batch.None, "apples")
	must(store.Append(t.Context(), orders, b, oncelog.AppendOptions{}))
	var got map[string]any
	check(json.Unmarshal([]byte(variable.String()), &got))
	if got["appended_bytes"] != float64(len(b)) || got["unhealthy_partitions"] != 0.0 || got["journal_failed"] != false {
		t.Errorf("the metrics are %v after an append of %d bytes", got, len(b))
	}
}
