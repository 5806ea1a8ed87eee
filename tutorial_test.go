package oncelog_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

// TestLibraryTutorial builds the program of the library tutorial, runs the commands of that page
// and compares their output.
func TestLibraryTutorial(t *testing.T) {
	sample.Slow(t)
	const page = "docs/getting-started/library.md"
	runPage(t, page, filepath.Join(t.TempDir(), "billing"), 3)
}

// TestReadmeProgram runs the program of the README twice. Each run places one order.
func TestReadmeProgram(t *testing.T) {
	sample.Slow(t)
	dir := t.TempDir()
	program := filepath.Join(dir, "readme")
	build(t, program, saveGoBlock(t, "README.md", 0, "", filepath.Join(dir, "main.go")))
	for runs := 1; runs <= 2; runs++ {
		cmd := exec.CommandContext(t.Context(), program)
		cmd.Dir = dir
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != strings.Repeat("bill for apples\n", runs) {
			t.Fatalf("run %d prints\n%s(%v)", runs, got, err)
		}
	}
}

// TestProfileGuide checks that the guide's code compiles beside the README's program.
func TestProfileGuide(t *testing.T) {
	sample.Slow(t)
	dir := t.TempDir()
	main := saveGoBlock(t, "README.md", 0, "", filepath.Join(dir, "main.go"))
	profiles := saveGoBlock(t, "docs/how-to/profile.md", 0, "", filepath.Join(dir, "profiles.go"))
	build(t, filepath.Join(dir, "program"), main, profiles)
}

// TestPipelineGuide checks that the guide shows the code of the examples.
func TestPipelineGuide(t *testing.T) {
	wantCodeOf(t, "docs/how-to/pipelines.md", "example_pipeline_test.go")
}

// TestGuides_FirstPrograms builds the program with which each of these guides begins, and compares its output with the page.
func TestGuides_FirstPrograms(t *testing.T) {
	sample.Slow(t)
	for guide, program := range map[string]string{"pipelines": "billing", "tables": "visits", "timers": "remind"} {
		t.Run(guide, func(t *testing.T) {
			runPage(t, "docs/how-to/"+guide+".md", filepath.Join(t.TempDir(), program), 1)
		})
	}
}

// TestLogTutorial does the same for a log without a store.
func TestLogTutorial(t *testing.T) {
	sample.Slow(t)
	runPage(t, "docs/getting-started/log.md", filepath.Join(t.TempDir(), "notes"), 3)
}

// TestQueueGuide checks that the guide of the worker pool shows the code of its example.
func TestQueueGuide(t *testing.T) {
	wantCodeOf(t, "docs/how-to/queues.md", "example_pool_test.go")
}

// TestTableGuide does the same for tables.
func TestTableGuide(t *testing.T) {
	wantCodeOf(t, "docs/how-to/tables.md", "example_table_test.go", "example_pipeline_test.go")
}

// wantCodeOf checks that each block of Go code in a page is part of one of the files. It leaves out complete programs,
// which runPage tests.
func wantCodeOf(t *testing.T, page string, files ...string) {
	t.Helper()
	var example []byte
	for _, name := range files {
		example = append(example, must(os.ReadFile(name))...)
	}
	blocks, err := tutorial.Blocks(page, "go")
	if err != nil || len(blocks) == 0 {
		t.Fatalf("%s has no Go code: %v", page, err)
	}
	for _, block := range blocks {
		if !strings.HasPrefix(block, "package main\n") && !strings.Contains(string(example), block) {
			t.Errorf("%v lack this code of %s:\n%s", files, page, block)
		}
	}
}

// runPage builds the first Go code of a page and other files into a program. It then runs the page's commands,
// of which there must be at least so many, in the directory of the program.
func runPage(t *testing.T, page, program string, commands int, files ...string) {
	dir := filepath.Dir(program)
	build(t, program, append(files, saveGoBlock(t, page, 0, "", filepath.Join(dir, "main.go")))...)
	steps, err := tutorial.Steps(page)
	if err != nil || len(steps) < commands {
		t.Fatalf("%s has %d commands: %v", page, len(steps), err)
	}
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", step.Command)
		cmd.Dir = dir
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != step.Output {
			t.Fatalf("%s prints\n%s(%v), want\n%s", step.Command, got, err, step.Output)
		}
	}
}

func build(t *testing.T, program string, files ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"build", "-o", program}, files...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// goBlock returns the nth Go code of a page, counted from 0.
func goBlock(t *testing.T, page string, nth int) string {
	t.Helper()
	blocks, err := tutorial.Blocks(page, "go")
	if err != nil || len(blocks) <= nth {
		t.Fatalf("%s has %d blocks of Go code: %v", page, len(blocks), err)
	}
	return blocks[nth]
}

// saveGoBlock writes head and the nth Go code of a page to a file, and returns its name.
func saveGoBlock(t *testing.T, page string, nth int, head, file string) string {
	t.Helper()
	if err := os.WriteFile(file, []byte(head+goBlock(t, page, nth)), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestExamples_TakeAnyRecord passes the worst records that a topic holds through the examples that programs copy.
func TestExamples_TakeAnyRecord(t *testing.T) {
	zeros := bytes.Repeat([]byte("0"), 2<<20) // It is a valid number, and fits its topic only because it is compressed.
	key, amount := []byte("alice"), []byte("1")
	bad := []oncelog.Message{
		{},
		{Key: key},
		{Value: amount},
		{Key: zeros, Value: amount},
		{Key: key, Value: zeros},
		{Key: key, Value: bytes.Repeat([]byte{0xff}, 256<<10)},
		{Key: key, Value: []byte("9223372036854775807")},
	}
	for _, example := range []struct {
		run           func(context.Context, *oncelog.Store) error
		input, output string
	}{{addUp, "payments", "totals"}, {deduplicate, "requests", "accepted"}} {
		ctx := t.Context()
		store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Direct: true}))
		for _, topic := range []string{example.input, "accepted", "dead"} {
			check(store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
		}
		for _, m := range append(bad, oncelog.Message{Key: key, Value: amount}) {
			var w batch.Builder
			o := batch.Plain
			o.Codec = batch.CodecLZ4
			w.Reset(nil, o)
			w.Add(1, m.Key, m.Value)
			must(store.Append(ctx, oncelog.TopicPartition{Topic: example.input}, must(w.Finish()), oncelog.AppendOptions{}))
		}
		err := example.run(ctx, store)
		dead, good := countRecords(ctx, store, "dead"), countRecords(ctx, store, example.output)
		if err != nil || dead != len(bad) || good != 1 {
			t.Errorf("%s: %d dead letters, %d results, and the error %v", example.input, dead, good, err)
		}
		check(store.Close(ctx))
	}
}

// TestTableGuide_SweepKeepsRenewedRow changes a row after Each has passed it to the sweep.
func TestTableGuide_SweepKeepsRenewedRow(t *testing.T) {
	ctx := t.Context()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()}))
	defer store.Close(ctx)
	carts := must(openTable(ctx, store, "carts", tableConfig))
	defer carts.Close()
	sendPairs(ctx, store, "carts", "alice=empty")
	renew := sync.OnceFunc(func() { sendPairs(ctx, store, "carts", "alice=apples") })
	check(sweep(ctx, store, carts, func(value []byte) bool {
		renew()
		return string(value) == "empty"
	}))
	if got := must(carts.Get(ctx, []byte("alice"))); string(got) != "apples" {
		t.Errorf("the row is %q after the sweep, want apples", got)
	}
}

// TestTableGuide_RowsExpire puts a row each hour. With the guide's settings, each stays for 24 to about 30 hours.
func TestTableGuide_RowsExpire(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 4 << 20}))
		defer store.Close(ctx)
		requests := must(openTable(ctx, store, "requests", forADay))
		defer requests.Close()
		for now := range 60 {
			check(store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				return tx.Put(ctx, requests, fmt.Append(nil, now), []byte("done"))
			}))
			for hour := range now {
				age := now - hour
				exists := must(requests.Get(ctx, fmt.Append(nil, hour))) != nil
				if (age < 24 && !exists) || (age > 31 && exists) {
					t.Fatalf("the row of hour %d exists at the age of %d hours: %v", hour, age, exists)
				}
			}
			time.Sleep(time.Hour)
		}
	})
}
