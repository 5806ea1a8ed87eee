package log_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// This example appends three records, deletes the first, and reads the others after opening the log again.
func Example() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "notes"))
	defer os.RemoveAll(dir)

	notes := must(log.Open(dir, log.Options{}))
	for _, value := range []string{"apples", "pears", "plums"} {
		must(notes.Append(ctx, batchOf(value), log.AppendOptions{}))
	}
	must(notes.DeleteRecords(ctx, 1))
	must(notes.Close(ctx))

	notes = must(log.Open(dir, log.Options{}))
	defer notes.Close(ctx)
	printFrom(notes, notes.Frontiers().LogStart)
	// Output:
	// 1 pears
	// 2 plums
}

// A log has one writer, and any number of readers.
func ExampleOpen_readOnly() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "notes"))
	defer os.RemoveAll(dir)
	writer := must(log.Open(dir, log.Options{}))
	defer writer.Close(ctx)
	must(writer.Append(ctx, batchOf("apples"), log.AppendOptions{}))

	_, err := log.Open(dir, log.Options{})
	fmt.Println("a second writer is refused:", errors.Is(err, log.ErrLocked))

	reader := must(log.Open(dir, log.Options{ReadOnly: true}))
	defer reader.Close(ctx)
	printFrom(reader, 0)
	// Output:
	// a second writer is refused: true
	// 0 apples
}

// A reader follows the log by waiting until the last stable offset has passed its position.
func ExampleLog_Wait() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "notes"))
	defer os.RemoveAll(dir)
	notes := must(log.Open(dir, log.Options{}))
	defer notes.Close(ctx)

	appended := make(chan error)
	go func() {
		_, err := notes.Append(ctx, batchOf("apples"), log.AppendOptions{})
		appended <- err
	}()
	position := int64(0)
	if err := notes.Wait(ctx, log.FrontierLastStable, position+1); err == nil {
		printFrom(notes, position)
	}
	fmt.Println(<-appended)
	// Output:
	// 0 apples
	// <nil>
}

// batchOf encodes a value as a batch with one record.
func batchOf(value string) batch.Batch {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, []byte(value))
	return must(builder.Finish())
}

// printFrom prints the records from an offset on.
func printFrom(l *log.Log, offset int64) {
	must(l.Scan(context.Background(), offset, func(r *batch.Record) error {
		fmt.Println(r.Offset, string(r.Value))
		return nil
	}))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
