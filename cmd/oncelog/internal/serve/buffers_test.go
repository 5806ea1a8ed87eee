package serve

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestBuffers_Options(t *testing.T) {
	s, err := configured(t, "log.dir=/a\noncelog.write.buffer.bytes=2097152\noncelog.journal.bytes=65536\noncelog.tail.bytes=262144",
		[]string{"KAFKA_ONCELOG_BACKLOG_MAX_BYTES=1000", "KAFKA_ONCELOG_JOURNAL_PARALLEL=false"})
	mustSucceed(t, err)
	if o := s.options.Store; o.MemoryBytes != 2<<20 || o.JournalBytes != 64<<10 || o.TailBytes != 256<<10 || o.BacklogBytesMax != 1000 || *o.ParallelJournal {
		t.Errorf("the store gets %+v", o)
	}
}

func TestBuffers_Problems(t *testing.T) {
	const alone, atOS, node = "--data data", "--data data --durability os", "--data data --node 1 --cluster 1=127.0.0.1:9191"
	for _, c := range []struct{ flags, file, refusal, warning string }{
		{alone, "oncelog.write.buffer.bytes=2097151", "want 2097152 or more", ""},
		{alone, "oncelog.journal.bytes=65535", "want 65536 or more", ""},
		{alone, "oncelog.journal.bytes=68719476737", "want at most 64 GiB", ""},
		{alone, "oncelog.journal.bytes=1MiB", "want a whole number", ""},
		{alone, "oncelog.journal.bytes=1048576", "", ""},
		{alone, "oncelog.journal.parallel=yes", "auto", ""},
		{node, "oncelog.journal.parallel=true", "", ""},
		{alone, "oncelog.tail.bytes=1048576", "", "only applies to topics with os durability"},
		{alone, "oncelog.backlog.max.bytes=1", "", "only applies to topics with os durability"},
		{atOS, "oncelog.tail.bytes=262143", "want 262144 or more", ""},
		{atOS, "oncelog.backlog.max.bytes=-2", "want -1 or more", ""},
		{atOS, "oncelog.backlog.max.bytes=-1", "", ""},
		{atOS, "oncelog.journal.bytes=1048576", "", "only applies to topics with fsync durability"},
		{node, "oncelog.write.buffer.bytes=2097152", "", ""},
		{node, "oncelog.journal.bytes=1048576", "Raft log replaces the journal", ""},
		{node, "oncelog.tail.bytes=1048576", "which a cluster does not have", ""},
		{node, "oncelog.backlog.max.bytes=1", "which a cluster does not have", ""},
		{node, "oncelog.cluster.buffer.bytes=16777215", "want 16777216 or more", ""},
		{node, "oncelog.cluster.buffer.bytes=134217729", "want at most 128 MiB", ""},
		{alone, "oncelog.cluster.buffer.bytes=16777216", "add --cluster", ""},
		{alone, "oncelog.socket.buffer.bytes=0", "want 4096 or more", ""},
		{"--memory", "oncelog.write.buffer.bytes=2097152", "", ""},
		{"--memory", "oncelog.journal.bytes=1048576", "needs files", ""},
	} {
		s, err := configured(t, c.file, nil, strings.Fields(c.flags)...)
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%+v: got the error %v", c, err)
		} else if got := strings.Join(s.warnings, "\n"); err == nil && ((got == "") != (c.warning == "") || !strings.Contains(got, c.warning)) {
			t.Errorf("%+v: got the warnings %q", c, got)
		}
	}
}

// TestBuffers_Space checks that a file that cannot fit its disk is refused before the first append fails.
func TestBuffers_Space(t *testing.T) {
	dir := t.TempDir()
	_, total := vfs.Space(vfs.Machine(), dir)
	if total <= 0 {
		t.Skip("the size of the disk is unknown")
	}
	for bytes, refused := range map[int64]bool{total: false, total + 1: true} {
		p, err := settings.Read("", nil)
		mustSucceed(t, err)
		(&serving{dir: filepath.Join(dir, "new")}).checkSpace(p.Get(journalProperty), bytes)
		if (p.Err() != nil) != refused || !refused && len(p.Warnings()) != 1 {
			t.Errorf("a file of %d bytes on a disk of %d: %v, warnings %q", bytes, total, p.Err(), p.Warnings())
		}
	}
}

// TestBuffers_ChangedAfterCrash starts each broker with other sizes than the one that crashed before it.
func TestBuffers_ChangedAfterCrash(t *testing.T) {
	for _, mode := range []struct{ durability, property, file string }{
		{"fsync", journalProperty, "data/oncelog.journal"}, {"os", tailProperty, "data/oncelog.tail"},
	} {
		t.Run(mode.durability, func(t *testing.T) {
			fs, values := oncelog.NewMemFS(), []string{}
			for round, bytes := range []int64{8 << 20, 256 << 10, 4 << 20, 1 << 20} {
				s, err := configured(t, fmt.Sprintf("%s=%d\n%s=%d", mode.property, bytes, writeBufferProperty, max(bytes, 2<<20)), nil,
					"--data", "data", "--listen", "127.0.0.1:0", "--topic", "orders", "--durability", mode.durability)
				mustSucceed(t, err)
				s.options.Store.FS = fs
				b, err := broker.Start("", s.options)
				mustSucceed(t, err)
				values = produceAndCompare(t, b.Addr(), values, strings.Repeat(fmt.Sprint(round), 100<<10))
				if info, err := fs.Stat(mode.file); err != nil || info.Size() > bytes || info.Size() < bytes*7/8 {
					t.Errorf("%s for %d bytes is %v, %v", mode.file, bytes, info, err)
				}
				if mode.durability == "fsync" {
					fs = fs.CrashClone(oncelog.CrashOptions{})
				} else {
					fs = fs.KillClone()
				}
				mustSucceed(t, b.Close(context.Background()))
			}
		})
	}
}

// produceAndCompare appends a value four times to the topic orders, and checks that it follows the earlier ones.
func produceAndCompare(t *testing.T, address string, values []string, value string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("orders"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	mustSucceed(t, err)
	defer client.Close()
	for range 4 {
		record := &kgo.Record{Topic: "orders", Value: []byte(value)}
		mustSucceed(t, client.ProduceSync(ctx, record).FirstErr())
		if record.Offset != int64(len(values)) {
			t.Fatalf("record %d gets the offset %d", len(values), record.Offset)
		}
		values = append(values, value)
	}
	for next := 0; next < len(values); {
		fetches := client.PollFetches(ctx)
		mustSucceed(t, fetches.Err())
		for _, record := range fetches.Records() {
			if string(record.Value) != values[next] {
				t.Fatalf("record %d is %.8q, want %.8q", next, record.Value, values[next])
			}
			next++
		}
	}
	return values
}
