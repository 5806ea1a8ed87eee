// Command kv is a replicated key-value service. Every node answers GET and PUT for /KEY.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "kv:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) (err error) {
	if len(args) != 6 || !slices.Contains(args[3:], args[2]) {
		return errors.New("usage: kv DIR HTTP_ADDRESS OWN_PEER PEER0 PEER1 PEER2, where OWN_PEER is one of the three peers")
	}
	node, err := cluster.Open(args[0], cluster.Options{Node: int32(slices.Index(args[3:], args[2])),
		Peers: map[int32]string{0: args[3], 1: args[4], 2: args[5]}, URL: "http://" + args[1]})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close(context.Background())) }()
	front, err := cluster.NewForwarder(node, cluster.ForwarderOptions{BodyBytesMax: 64 << 10})
	if err != nil {
		return err
	}
	server := &http.Server{Addr: args[1], Handler: front, ReadTimeout: time.Minute}
	running, fail := context.WithCancelCause(ctx)
	go func() { fail(server.ListenAndServe()) }()
	fail(node.Lead(running, func(term context.Context, s *oncelog.Store) error { return lead(term, s, front) }))
	if ctx.Err() == nil { // it was not Ctrl-C
		err = context.Cause(running)
	}
	return errors.Join(err, server.Close())
}

// lead serves the requests of all nodes for one term.
func lead(ctx context.Context, store *oncelog.Store, front *cluster.Forwarder) (err error) {
	// A new leader reads the changes of the last hour, and the cleaner leaves it ten minutes for that.
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMin: 10 * time.Minute, CompactionLagMax: time.Hour}
	if err := store.EnsureTopic(ctx, "kv", config); err != nil {
		return err
	}
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, producer.Close(ctx)) }()
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "kv"})
	if err != nil {
		return err
	}
	defer reader.Close()
	var mu sync.Mutex // guards reader and values
	values, mux := map[string]string{}, http.NewServeMux()
	apply := func(r *oncelog.Record) error { values[string(r.Key)] = string(r.Value); return nil }
	mux.HandleFunc("PUT /{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = producer.SendAndWait(r.Context(), "kv", oncelog.Message{Key: []byte(r.PathValue("key")), Value: value})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("GET /{key}", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		err := reader.Scan(r.Context(), apply) // reads the records that were stored since the last GET
		value, found := values[r.PathValue("key")]
		mu.Unlock()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else if !found {
			http.NotFound(w, r)
		} else if _, err := io.WriteString(w, value); err != nil {
			fmt.Fprintln(os.Stderr, "kv:", err)
		}
	})
	return front.Serve(ctx, mux)
}
