package oncelog_test

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// withWords returns a store with three records in the topic "words".
func withWords(ctx context.Context) (*oncelog.Store, error) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		return nil, err
	}
	if err = store.CreateTopic(ctx, "words", oncelog.TopicConfig{}); err == nil {
		_, err = store.Append(ctx, oncelog.TopicPartition{Topic: "words"}, recordsOf(batch.Plain, "read", "in", "place"), oncelog.AppendOptions{})
	}
	return store, err
}

// Scan reads records without copying them. Keep nothing of a record but copies.
func ExampleReader_Scan() {
	ctx := context.Background()
	store, err := withWords(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)

	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: "words"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer reader.Close()
	var longest string
	err = reader.Scan(ctx, func(r *oncelog.Record) error {
		if len(r.Value) > len(longest) {
			longest = string(r.Value)
		}
		return nil
	})
	fmt.Println(longest, err)
	// Output: place <nil>
}

// Whole batches are read in place with InPlace, and used in View.
func ExampleStore_Fetch_inPlace() {
	ctx := context.Background()
	store, err := withWords(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer store.Close(ctx)

	request := oncelog.FetchRequest{TopicPartition: oncelog.TopicPartition{Topic: "words"}}
	results, err := store.Fetch(ctx, []oncelog.FetchRequest{request}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	result := &results[0]
	defer result.Close()
	if err = result.Err; err == nil {
		err = result.View(func() error {
			for b := range result.Batches() {
				fmt.Println(b.RecordCount(), "records from offset", b.BaseOffset())
			}
			return nil
		})
	}
	fmt.Println(err)
	// Output:
	// 3 records from offset 0
	// <nil>
}
