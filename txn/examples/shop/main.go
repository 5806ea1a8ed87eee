// Command shop is an HTTP service that is exactly once from the client's request to the last system. It stores orders
// and payments, joins them into receipts, and delivers those to a warehouse in bulk. docs/how-to/service.md explains it.
//
//	shop -data shop-data -listen localhost:8080 -admin localhost:6060
package main

import (
	"context"
	"errors"
	"expvar"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	_ "net/http/pprof" // It adds /debug/pprof to the default mux, as expvar adds /debug/vars.
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
)

// settings are the flags that the service itself needs.
type settings struct {
	window    time.Duration
	warehouse string
}

func main() {
	var set settings
	dir := flag.String("data", "shop-data", "the data `directory`")
	address := flag.String("listen", "localhost:8080", "the `address` for clients")
	admin := flag.String("admin", "localhost:6060", "the `address` for metrics and profiles")
	flag.DurationVar(&set.window, "window", 15*time.Minute, "how far apart an order and its payment may be")
	flag.StringVar(&set.warehouse, "warehouse", "", "the `URL` to which receipts are posted; by default they are not exported")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := runAlone(ctx, *dir, *address, *admin, set); err != nil {
		fmt.Fprintln(os.Stderr, "shop:", err)
		os.Exit(1)
	}
}

// runAlone runs the service on a single store until ctx ends.
func runAlone(ctx context.Context, dir, address, admin string, set settings) (err error) {
	store, err := oncelog.Open(dir, oncelog.Options{Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer func() { // The signal has ended ctx, and a slow disk needs more than the moment that Close would then take.
		err = errors.Join(err, store.Close(context.Background()))
	}()
	expvar.Publish("shop", metricsOf(store))
	return runAll(ctx,
		func(ctx context.Context) error { return listen(ctx, "admin", admin, http.DefaultServeMux) },
		func(ctx context.Context) error {
			return run(ctx, store, set, func(ctx context.Context, h http.Handler) error { return listen(ctx, "clients", address, h) })
		})
}

// run runs the service on a store, which may be that of a cluster's leader. serve passes requests to a handler.
func run(ctx context.Context, store *oncelog.Store, set settings, serve func(context.Context, http.Handler) error) error {
	if err := createTopics(ctx, store); err != nil {
		return err
	}
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		return err
	}
	for _, topic := range []string{"orders", "payments"} {
		if err := store.LoadOnceIDs(ctx, topic); err != nil {
			return err
		}
	}
	status, err := store.OpenTable(ctx, "status")
	if err != nil {
		return err
	}
	defer status.Close()
	return runAll(ctx,
		func(ctx context.Context) error { return serve(ctx, newAPI(ctx, store, producer, status)) },
		func(ctx context.Context) error { return join(ctx, store, set.window) },
		func(ctx context.Context) error { return export(ctx, store, set.warehouse) })
}

func createTopics(ctx context.Context, store *oncelog.Store) error {
	// A table is compacted often, and soon forgets its deleted keys. That bounds what the next start has to read.
	table := oncelog.TopicConfig{
		Cleanup: oncelog.CleanupCompact, SegmentBytes: 128 << 20,
		CompactionLagMax: 10 * time.Minute, TombstoneAge: 10 * time.Minute,
	}
	topics := map[string]oncelog.TopicConfig{"orders": {}, "payments": {}, "receipts": {}, "prices": table, "status": table, "waiting": table}
	for name, config := range topics {
		if err := store.EnsureTopic(ctx, name, config); err != nil {
			return err
		}
	}
	return nil
}

// runAll runs functions until all have returned. The first error ends the context of the others.
func runAll(ctx context.Context, parts ...func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(parts))
	var running sync.WaitGroup
	for i, part := range parts {
		running.Go(func() {
			errs[i] = part(ctx)
			if errs[i] != nil {
				cancel()
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// listen serves requests until ctx ends, and then gives the running ones ten seconds.
func listen(ctx context.Context, name, address string, h http.Handler) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	fmt.Printf("%s: http://%s\n", name, listener.Addr())
	server := &http.Server{Handler: h, ReadTimeout: 2 * waitMax}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

// metricsOf returns the figures that are worth an alert.
func metricsOf(store *oncelog.Store) expvar.Func {
	return func() any {
		m := store.Metrics()
		return map[string]any{
			"appended_bytes":       m.AppendedBytes,
			"unhealthy_partitions": m.Refused + m.Latched + m.Damaged,
			"disk_full":            m.Full,
			"journal_failed":       m.JournalErr != nil,
			"request_ids":          m.OnceIDs,
			"request_ids_max":      m.OnceIDsMax,
			"table_bytes":          m.TableBytes,
			"table_conflicts":      m.TableConflicts,
			"ongoing_transactions": store.Transactions().Metrics().Ongoing,
		}
	}
}
