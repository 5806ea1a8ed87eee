package oncelog_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

var tableConfig = oncelog.TopicConfig{
	Cleanup: oncelog.CleanupCompact, SegmentBytes: 128 << 20, CompactionLagMax: time.Hour,
}

var forADay = oncelog.TopicConfig{
	Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, RetentionAge: 24 * time.Hour, CompactionLagMax: time.Hour,
}

func openTable(ctx context.Context, store *oncelog.Store, name string, config oncelog.TopicConfig) (*oncelog.Table, error) {
	if err := store.EnsureTopic(ctx, name, config); err != nil {
		return nil, err
	}
	return store.OpenTable(ctx, name)
}

// Twelve requests, each of which is sent twice, take 10 from an account that has 100. Ten of them succeed.
func ExampleTxn_Put() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	accounts := must(openTable(ctx, store, "accounts", tableConfig))
	defer accounts.Close()
	requests := must(openTable(ctx, store, "requests", forADay))
	defer requests.Close()
	check(store.CreateTopic(ctx, "transfers", oncelog.TopicConfig{}))
	alice, bob := []byte("alice"), []byte("bob")
	check(store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return add(ctx, tx, accounts, alice, 100) }))
	request := func(id int) {
		err := transfer(ctx, store, accounts, requests, fmt.Append(nil, id), alice, bob, 10)
		if !errors.Is(err, errTooLow) {
			check(err)
		}
	}

	request(0)
	request(0)
	fmt.Printf("after a repeat, bob has %s\n", must(accounts.Get(ctx, bob)))
	var clients sync.WaitGroup
	for i := 2; i < 24; i++ {
		clients.Go(func() { request(i / 2) })
	}
	clients.Wait()
	fmt.Printf("alice has %s, bob has %s\n", must(accounts.Get(ctx, alice)), must(accounts.Get(ctx, bob)))
	fmt.Println("events:", countRecords(ctx, store, "transfers"))
	// Output:
	// after a repeat, bob has 10
	// alice has 0, bob has 100
	// events: 10
}

var errTooLow = errors.New("the balance is too low")

// transfer moves money once for each request id.
func transfer(ctx context.Context, store *oncelog.Store, accounts, requests *oncelog.Table, id, from, to []byte, cents uint32) error {
	return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		if done, err := tx.Get(ctx, requests, id); err != nil || done != nil {
			return err
		}
		if err := errors.Join(add(ctx, tx, accounts, from, -int64(cents)), add(ctx, tx, accounts, to, int64(cents))); err != nil {
			return err
		}
		if _, err := tx.Send(ctx, "transfers", oncelog.Message{Key: from, Value: fmt.Appendf(nil, "%d to %s", cents, to)}); err != nil {
			return err
		}
		return tx.Put(ctx, requests, id, []byte("done"))
	})
}

func add(ctx context.Context, tx *oncelog.Txn, accounts *oncelog.Table, name []byte, cents int64) error {
	stored, err := tx.Get(ctx, accounts, name)
	if err != nil {
		return err
	}
	balance, _ := strconv.ParseInt(string(stored), 10, 64) // A missing row gives 0.
	if balance+cents < 0 {
		return errTooLow
	}
	return tx.Put(ctx, accounts, name, fmt.Append(nil, balance+cents))
}

// Three users ask for the same name at once, and one of them gets it.
func ExampleTxn_Get() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	names := must(openTable(ctx, store, "names", tableConfig))
	defer names.Close()

	register := func(name, user []byte) error {
		return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			if owner, err := tx.Get(ctx, names, name); err != nil || owner != nil {
				return cmp.Or(err, errors.New("the name is taken"))
			}
			return tx.Put(ctx, names, name, user)
		})
	}

	results := make(chan error)
	for user := range 3 {
		go func() { results <- register([]byte("alice"), fmt.Append(nil, user)) }()
	}
	for range 3 {
		fmt.Println(<-results)
	}
	// Unordered output:
	// <nil>
	// the name is taken
	// the name is taken
}

// A sweep deletes the carts that are empty. The keys of a customer's carts have a common prefix.
func ExampleTable_Each() {
	ctx := context.Background()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	carts := must(openTable(ctx, store, "carts", tableConfig))
	defer carts.Close()
	sendPairs(ctx, store, "carts", "alice/1=apples", "alice/2=empty", "alice/3=pears", "bob/1=plums")

	check(sweep(ctx, store, carts, func(value []byte) bool { return string(value) == "empty" }))

	err := carts.Each(ctx, []byte("alice/"), func(key, value []byte) error {
		_, err := fmt.Printf("%s: %s\n", key, value)
		return err
	})
	check(err)
	// Unordered output:
	// alice/1: apples
	// alice/3: pears
}

func sweep(ctx context.Context, store *oncelog.Store, table *oncelog.Table, isStale func(value []byte) bool) error {
	return table.Each(ctx, nil, func(key, value []byte) error {
		if !isStale(value) {
			return nil
		}
		return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			current, err := tx.Get(ctx, table, key)
			if err != nil || current == nil || !isStale(current) {
				return err
			}
			return tx.Put(ctx, table, key, nil)
		})
	})
}
