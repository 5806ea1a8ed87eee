//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/measure/changelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/log"
)

var fixtureDir = flag.String("interop.cleaned", "", "write the input and the results of Kafka's cleaner to this directory, as in testdata/kafka-4.1.2-cleaned")

// cleaners says for each copy of a changelog who cleans it in each round: Kafka (k) or oncelog (o).
// The others are compared with the first. Three passes remove an aborted transaction with its marker.
var cleaners = []string{"kkk", "ooo", "oko", "kok"}

// roundRecords is how many records a partition gets before each round.
var roundRecords = []int{700, 350, 150}

// retentions are the values of delete.retention.ms.
var retentions = []int64{0, 86_400_000}

// partitionCodecs has the codecs of each partition of a topic.
var partitionCodecs = [][]batch.Codec{
	{batch.CodecNone, batch.CodecGzip, batch.CodecSnappy, batch.CodecLZ4, batch.CodecZstd},
	{batch.CodecNone}, {batch.CodecGzip}, {batch.CodecSnappy}, {batch.CodecLZ4}, {batch.CodecZstd},
}

// changelogCopy is a partition that gets a changelog.
type changelogCopy struct {
	topic.Partition
	cleaners  string
	retention int64
	kafkas    *changelogCopy // the copy that only Kafka cleans

	history cleanmodel.History
	batches []*cleanmodel.Batch // in its files after the last round
}

// compaction is a run of TestCompaction.
type compaction struct {
	dir, data  string // of the broker
	command    command
	allowed    *differencesAllowed
	generators []*changelog.Generator // by index of the partition
	copies     []*changelogCopy
}

// TestCompaction gives the same changelogs to both cleaners, which take turns on one directory.
func TestCompaction(t *testing.T) {
	dir := filepath.Join(theKafka.work, "compaction")
	s := &compaction{dir: dir, data: filepath.Join(dir, "data"), command: buildCommand(t, theKafka.work), allowed: readAllowed(t)}
	for i, codecs := range partitionCodecs {
		s.generators = append(s.generators, changelog.New(changelog.Spec{Keys: 120, ValueBytes: 24, RecordsPerBatch: 5, Codecs: codecs, Seed: uint64(i)}))
	}
	s.createTopics(t)
	total := new(tally)
	for round := range roundRecords {
		s.appendPart(t, round)
		s.oncelogCleans(t, round)
		total.merge(theKafka.wantSound(t, s.data))
		observed := s.kafkaCleans(t, round)
		total.merge(s.compare(t, round, observed))
		s.command.run(t, "verify", s.data)
		o := options()
		o.ReadOnly = true
		store := open(t, s.data, o)
		total.merge(compareStore(t, store, s.data, observed, s.allowed))
		closeStore(t, store)
		if t.Failed() {
			t.Fatalf("in round %d", round+1)
		}
		s.writeFixture(t, round)
	}
	total.print(t, "compared after compaction")
}

// createTopics lets Kafka create a topic for each order of cleaners and each retention.
func (s *compaction) createTopics(t *testing.T) {
	b := theKafka.start(t, s.dir, idleCleaner)
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:" + strconv.Itoa(b.port)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(programLimit.Milliseconds()))
	for _, retention := range retentions {
		first := len(s.copies)
		for _, order := range cleaners {
			name := fmt.Sprintf("%s-%s.%d", compactedPrefix, order, retention)
			configs := map[string]*string{
				"cleanup.policy": new("compact"), "delete.retention.ms": new(strconv.FormatInt(retention, 10)), "min.cleanable.dirty.ratio": new("0.01"),
				"internal.segment.bytes": new("4096"), "index.interval.bytes": new("200"), "segment.index.bytes": new("1200"), "file.delete.delay.ms": new("0"),
			}
			if _, err := admin.CreateTopic(t.Context(), int32(len(partitionCodecs)), 1, configs, name); err != nil {
				t.Fatalf("create %s: %v", name, err)
			}
			for i := range partitionCodecs {
				c := &changelogCopy{Partition: topic.Partition{Topic: name, Index: int32(i)}, cleaners: order, retention: retention}
				s.copies = append(s.copies, c)
				c.kafkas = s.copies[first+i]
			}
		}
	}
	eventually(t, "Kafka has the partitions", func() bool {
		return !slices.ContainsFunc(s.copies, func(c *changelogCopy) bool {
			_, err := os.Stat(filepath.Join(s.data, c.String(), "leader-epoch-checkpoint"))
			return err != nil
		})
	})
	b.stop(t)
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programLimit)
	defer cancel()
	for !holds() {
		select {
		case <-ctx.Done():
			t.Fatalf("not within %v: %s", programLimit, what)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// appendPart appends the next part of its changelog to each partition, and seals it.
func (s *compaction) appendPart(t *testing.T, round int) {
	o := options()
	o.SegmentBytes, o.Durability, o.MetadataDir, o.Kafka = 4096, oncelog.DurabilityOS, filepath.Join(s.dir, "meta"), &oncelog.KafkaOptions{DefaultsComplete: true}
	o.Manual = true
	o.Compaction.Disabled = true // Otherwise Close would clean the copies for which it is Kafka's turn.
	store := open(t, s.data, o)
	defer closeStore(t, store)
	parts := make([][]batch.Batch, len(s.generators))
	for i, g := range s.generators {
		for b, err := range g.Part(roundRecords[round], time.Now().UnixMilli()) {
			must(t, err)
			parts[i] = append(parts[i], slices.Clone(b))
		}
	}
	for _, c := range s.copies {
		l, err := owner.Inside(store).Log(c.Partition)
		must(t, err)
		for _, b := range parts[c.Index] {
			b.Stamp(b.BaseOffset(), max(l.EpochFor(b.BaseOffset()), 0))
			_, err := l.AppendReplica(t.Context(), b, log.ReplicaOptions{NoWait: true})
			must(t, err)
			d, err := cleanmodel.Decode(b)
			must(t, err)
			c.history.Written = append(c.history.Written, d)
		}
		must(t, l.Roll())
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *changelogCopy) end() int64 { return c.history.Written[len(c.history.Written)-1].NextOffset() }

// passed notes that a cleaner has made a pass over all that was written, since a time.
func (c *changelogCopy) passed(begin time.Time, isOncelog bool) {
	c.history.Passes = append(c.history.Passes, cleanmodel.Pass{
		Below: c.end(), Begin: begin.UnixMilli(), End: time.Now().UnixMilli(), Retention: c.retention, Last: cleanmodel.LastBatches(c.history.Written),
		IsOncelog: isOncelog,
	})
}

// oncelogCleans compacts the topics of oncelog with the command.
func (s *compaction) oncelogCleans(t *testing.T, round int) {
	begin, args := time.Now(), []string{"compact", s.data}
	ours := slices.DeleteFunc(slices.Clone(s.copies), func(c *changelogCopy) bool { return c.cleaners[round] != 'o' })
	for _, c := range ours {
		if c.Index == 0 {
			args = append(args, "--topic", c.Topic)
		}
	}
	if len(ours) == 0 {
		return
	}
	s.command.run(t, args...)
	for _, c := range ours {
		c.passed(begin, true)
	}
}

// kafkaCleans starts Kafka until its cleaner has recorded the end of every partition. Kafka must
// take oncelog's word for the others: one more pass would remove what the first copy still has.
func (s *compaction) kafkaCleans(t *testing.T, round int) *truth {
	begin := time.Now()
	b := theKafka.start(t, s.dir, eagerCleaner)
	eventually(t, "Kafka cleans all partitions; see "+filepath.Join(s.dir, "broker.log"), func() bool {
		points, _ := os.ReadFile(filepath.Join(s.data, "cleaner-offset-checkpoint")) // it may not exist yet
		return !slices.ContainsFunc(s.copies, func(c *changelogCopy) bool {
			return !strings.Contains(string(points), fmt.Sprintf("\n%s %d %d\n", c.Topic, c.Index, c.end()))
		})
	})
	for _, c := range s.copies {
		if c.cleaners[round] == 'k' {
			c.passed(begin, false)
		}
	}
	observed := b.observeSome(t, fmt.Sprint("compaction-", round), "8")
	b.stop(t)
	return observed
}

// compare compares each copy with the model, and with the copy that only Kafka cleans: its files,
// its size, and what Kafka's consumer reads of it.
func (s *compaction) compare(t *testing.T, round int, observed *truth) *tally {
	c, d := new(tally), new(differences)
	for _, p := range s.copies {
		var err error
		p.batches, err = cleanmodel.ReadDir(filepath.Join(s.data, p.String()))
		must(t, err)
		if err = p.history.Check(p.batches); err == nil {
			err = p.history.CheckComplete(p.batches)
		}
		if err != nil {
			d.addf("%s breaks a rule: %v", p, err)
		}
		if p == p.kafkas {
			continue
		}
		segments, err := readLogFiles(filepath.Join(s.data, p.String()))
		must(t, err)
		if err := cleanmodel.Same(p.batches, p.kafkas.batches, len(segments)); err != nil {
			d.addf("%s differs from %s: %v", p, p.kafkas, err)
		}
		if got, want := bytesOf(p.batches), bytesOf(p.kafkas.batches); got > want+want/10 {
			d.addf("%s has %d bytes, and %s %d", p, got, p.kafkas, want)
		}
		got, want := observed.partitions[p.Partition], observed.partitions[p.kafkas.Partition]
		c.add("records as in Kafka's copy, at both isolation levels", compareRecords(d, p.String(), got.records, want.records))
		c.add("batches as in Kafka's copy", len(p.batches))
		if round > 0 && p.cleaners[round] != p.cleaners[round-1] {
			c.add(map[byte]string{'k': "partitions that Kafka cleans after oncelog", 'o': "partitions that oncelog cleans after Kafka"}[p.cleaners[round]], 1)
		}
	}
	d.check(t, "compaction")
	return c
}

func bytesOf(all []*cleanmodel.Batch) (size int) {
	for _, b := range all {
		size += b.Size
	}
	return size
}

// writeFixture writes what Kafka made of the partitions with all codecs, if the flag asks for it.
func (s *compaction) writeFixture(t *testing.T, round int) {
	for _, c := range s.copies {
		if *fixtureDir == "" || c != c.kafkas || c.Index != 0 {
			continue
		}
		dir := filepath.Join(*fixtureDir, fmt.Sprint("retention-", c.retention))
		pass := filepath.Join(dir, fmt.Sprint("pass-", round+1))
		must(t, os.MkdirAll(pass, 0o755))
		segments, err := filepath.Glob(filepath.Join(s.data, c.String(), "*.log"))
		must(t, err)
		for _, name := range segments {
			writeFile(t, filepath.Join(pass, filepath.Base(name)), readFile(t, name))
		}
		var input []byte
		for _, b := range c.history.Written {
			input = append(input, b.Bytes...)
		}
		writeFile(t, filepath.Join(*fixtureDir, "input.log"), input)
		passes, err := json.Marshal(c.history.Passes)
		must(t, err)
		writeFile(t, filepath.Join(dir, "passes.json"), append(passes, '\n'))
	}
}
