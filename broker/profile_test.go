package broker

import (
	"context"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// labelled returns the stacks of the goroutines that have the label "request" with a value that begins so.
func labelled(value string) (stacks []string) {
	var dump strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&dump, 1) // A Builder does not fail.
	for stack := range strings.SplitSeq(dump.String(), "\n\n") {
		if strings.Contains(stack, `"request":"`+value) {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// This test looks at all goroutines of the process, so it must not run in parallel with others.
func TestProfile_LabelsRequests(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	await := func(what string, holds func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("want %s, but these goroutines have the label:\n%s", what, strings.Join(labelled(""), "\n\n"))
			}
		}
	}
	before := len(labelled(""))
	b, err := Start(t.TempDir(), Options{})
	check(err)
	defer b.Close(context.Background())
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.DefaultProduceTopic("orders"), kgo.ConsumerGroup("billing"))
	check(err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "orders")
	check(err)
	check(client.ProduceSync(t.Context(), kgo.StringRecord("apples")).FirstErr())
	await("a connection in Produce", func() bool { return len(labelled(`Produce"`)) > 0 })
	client.AddConsumeTopics("orders")
	check(client.PollFetches(t.Context()).Err())
	check(client.CommitUncommittedOffsets(t.Context()))
	await("a fetch that waits", func() bool { return strings.Contains(strings.Join(labelled(`Fetch"`), ""), "writeQueue") })

	// Background work must not be charged to the request that has happened to start its goroutine.
	client.Close()
	await("none without clients", func() bool { return len(labelled("")) <= before })
}

func TestProfile_LabelAllocatesNothing(t *testing.T) {
	defer pprof.SetGoroutineLabels(context.Background())
	for _, key := range []int16{-1, produceKey, 30_000} {
		if n := testing.AllocsPerRun(100, func() { labelRequest(key) }); n != 0 {
			t.Errorf("key %d: %v allocations", key, n)
		}
	}
}
