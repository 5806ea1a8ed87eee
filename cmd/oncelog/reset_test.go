package main

import (
	"context"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestGroupReset_ManyOffsets: offsets that do not fit into one batch are reset and deleted, also if the
// broker's batches are smaller than usual.
func TestGroupReset_ManyOffsets(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	const partitions = 120
	group := strings.Repeat("g", 10_000) // each record has the name
	b, err := broker.Start("", broker.Options{Declared: []broker.DeclaredTopic{{Name: "wide", Partitions: partitions}}})
	noError(t, err)
	defer b.Close(context.Background())
	do := func(args ...string) string {
		t.Helper()
		var stdout, stderr strings.Builder
		if code := run(append(args, "--server", b.Addr(), "--timeout", "2m"), &stdout, &stderr); code != 0 {
			t.Fatalf("%s %s: exit status %d: %.500s", args[0], args[1], code, &stderr)
		}
		return stdout.String()
	}
	stored := func() int {
		all, err := b.Store().Groups().FetchAll(t.Context(), nil, group, false)
		noError(t, err)
		return len(all)
	}
	for _, remove := range [][]string{{"group", "delete", group, "--topic", "wide"}, {"group", "delete", group}} {
		if shown := strings.Count(do("group", "reset", group, "--topic", "wide", "--to", "earliest", "-o", "json"), "\n"); shown != partitions || stored() != partitions {
			t.Fatalf("%d offsets are shown and %d stored, want %d", shown, stored(), partitions)
		}
		if do(remove...); stored() != 0 {
			t.Fatalf("%d offsets are left", stored())
		}
		do("config", "set", "max.message.bytes=100000", "--topic", "__consumer_offsets")
	}
}

// TestGroupReset_ManyOffsetsInDirectory: a reset of more than 1 MiB of offsets in a directory is stored, and
// can be undone.
func TestGroupReset_ManyOffsetsInDirectory(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	const partitions = 40
	s, group := shop{t, t.TempDir()}, strings.Repeat("g", 30_000) // each record has the name
	store, err := oncelog.Open(s.where, oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS})
	noError(t, err)
	noError(t, store.CreateTopic(t.Context(), "wide", oncelog.TopicConfig{Partitions: partitions}))
	s.want(2, "is in use", "group reset WHERE g --topic wide --to earliest")
	noError(t, store.Close(t.Context()))
	saved := s.save(s.want(0, "", "group reset WHERE --topic wide --to earliest", group))
	s.offsets(group, strings.TrimSpace(strings.Repeat("0 ", partitions)))
	s.want(0, "", "group reset WHERE --undo", saved, group)
	s.column("group list WHERE", "group", "partitions", "")
}
