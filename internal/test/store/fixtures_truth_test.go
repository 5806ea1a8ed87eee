package store

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/log"
)

// isolation parses the names that Kafka's clients use.
func isolation(t testing.TB, name string) log.Isolation {
	t.Helper()
	for _, i := range []log.Isolation{log.ReadUncommitted, log.ReadCommitted} {
		if i.String() == name {
			return i
		}
	}
	t.Fatalf("isolation level %q is unknown", name)
	return 0
}

func exists(path string) bool {
	_, err := kafkadir.Stat(path)
	return err == nil
}

// dumpLines returns the entries in the output of DumpLogSegments for one index or snapshot: the
// fields of each line by name, as text. A missing file has none.
func dumpLines(t testing.TB, path string) (entries []map[string]string) {
	t.Helper()
	b, err := kafkadir.ReadFile(path)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		entry, words := map[string]string{}, strings.Fields(line)
		if len(words) == 0 || !slices.Contains(dumpedFirst, words[0]) {
			continue // a title or a note of the tool
		}
		for i := 0; i+1 < len(words); i += 2 {
			name, ok := strings.CutSuffix(words[i], ":")
			if !ok {
				t.Fatalf("%s: cannot read the line %q", path, line)
			}
			entry[name] = words[i+1]
		}
		entries = append(entries, entry)
	}
	return entries
}

// dumpedFirst are the first words of lines about an entry.
var dumpedFirst = []string{"offset:", "timestamp:", "version:", "producerId:"}

// number parses a field of a dump. A missing one and an empty option are -1.
func number(t testing.TB, entry map[string]string, field string) int64 {
	t.Helper()
	text, ok := entry[field]
	if !ok || text == "OptionalLong.empty" {
		return -1
	}
	text = strings.TrimSuffix(strings.TrimPrefix(text, "OptionalLong["), "]")
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatalf("field %s: %v", field, err)
	}
	return n
}

// history has the steps of a scenario that affect its indexes.
type history struct {
	intervals map[string]int // the last index.interval.bytes, by topic
	changed   map[string]bool
	starts    int // of the broker
}

// readHistory reads all steps.jsonl that led to the state of a scenario: its own, and those of
// the directories from which it was made.
func readHistory(t testing.TB, root, scenario string) history {
	t.Helper()
	h := history{intervals: map[string]int{}, changed: map[string]bool{}}
	seen := map[string]bool{}
	for dir := filepath.Join(root, scenario); len(dir) >= len(root); dir = filepath.Dir(dir) {
		for _, path := range []string{filepath.Join(dir, "truth", "steps.jsonl"), filepath.Join(dir, "crashed", "truth", "steps.jsonl")} {
			if exists(path) && !seen[path] {
				seen[path] = true
				h.read(kafkadir.Lines[kafkadir.Step](t, path))
			}
		}
	}
	return h
}

func (h *history) read(steps []kafkadir.Step) {
	const key = "index.interval.bytes"
	for _, s := range steps {
		switch {
		case s.Op == "broker started":
			h.starts++
		case s.Op == "create topic" && s.Config[key] != "":
			h.intervals[s.Topic], _ = strconv.Atoi(s.Config[key])
		case s.Op == "alter config" && s.Key == key:
			h.intervals[s.Topic], _ = strconv.Atoi(s.Value)
			h.changed[s.Topic] = true
		}
	}
}

// interval returns the index interval of a topic.
func (h *history) interval(topic string) int64 {
	if n := h.intervals[topic]; n > 0 {
		return int64(n)
	}
	return log.DefaultIndexIntervalBytes
}
