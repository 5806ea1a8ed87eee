package store

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// kafkaNode returns the directories "data" and "meta" of a Kafka node. Its topics have three
// records of 2020; only those of "clicks" and "again" are due for removal.
func kafkaNode(t *testing.T) *vfs.Mem {
	mem := vfs.NewMem()
	for _, dir := range []string{"data", "meta"} {
		loadTree(t, mem, dir, "../../../testdata/kafka-4.1.2-node/"+dir)
	}
	return mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll}) // in which all is durable
}

var dueOnNode = []string{"again", "clicks"}

// moveIn opens the node, and returns what was logged.
func moveIn(t *testing.T, fsys vfs.FS, metadata string, o *oncelog.KafkaOptions) (*oncelog.Store, string) {
	t.Helper()
	var said bytes.Buffer
	s, err := oncelog.Open("data", oncelog.Options{FS: fsys, Manual: true, MetadataDir: metadata, Kafka: o, Logger: slog.New(slog.NewTextHandler(&said, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return s, said.String()
}

// wantTrimmed runs retention, checks which topics have lost records, and closes the store.
func wantTrimmed(t *testing.T, s *oncelog.Store, want ...string) {
	t.Helper()
	var got []string
	for _, info := range s.Topics() {
		p := must(owner.Inside(s).Log(oncelog.TopicPartition{Topic: info.Name}))
		if must(p.Retain(t.Context())); p.Frontiers().LogStart > 0 {
			got = append(got, info.Name)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("records were removed from %v, want %v", got, want)
	}
	check(s.Close(t.Context()))
}

func wantSaid(t *testing.T, said string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(said, w) {
			t.Errorf("the log lacks %q:\n%s", w, said)
		}
	}
}

func complete(how oncelog.TakeOver) *oncelog.KafkaOptions {
	return &oncelog.KafkaOptions{DefaultsComplete: true, TakeOver: how}
}

// TestTakeOver_Once: Open takes nothing unless it is asked to. What it took holds for a program
// that does not ask, and is not taken again.
func TestTakeOver_Once(t *testing.T) {
	mem := kafkaNode(t)
	s, _ := moveIn(t, mem, "meta", nil)
	if _, known := new(must(s.Topic("accounts"))).Cleanup(); known {
		t.Error("the policy is known without the option")
	}
	wantTrimmed(t, s)

	s, said := moveIn(t, mem, "meta", complete(oncelog.TakeOverAuto))
	wantSaid(t, said, "node.id=3", "access_rules=2", "users=hr", "payroll (retention.ms=-1)", "max.message.bytes=3000000")
	if mode := must(mem.Stat("data/oncelog.manifest")).Mode(); !vfs.IsPrivate(mode) {
		t.Errorf("the manifest has hashes of passwords, and the mode %v", mode)
	}
	check(s.ChangeTopic(t.Context(), "clicks", func(c *oncelog.TopicConfig) error { c.RetentionAge = 0; return nil }))
	check(s.SetProperty(t.Context(), kraft.AccessProperty, ""))
	check(s.Close(t.Context()))

	s, _ = moveIn(t, mem, "", nil)
	if policy, known := new(must(s.Topic("accounts"))).Cleanup(); !known || policy != oncelog.CleanupCompact {
		t.Errorf("the policy of accounts is %v, known: %v", policy, known)
	}
	if c := must(s.Topic("orders")).Config; c.RetentionAge != 30*24*time.Hour || c.BatchBytesMax != 5000000 || c.Timestamps != batch.LogAppendTime || c.IndexIntervalBytes != 8192 {
		t.Errorf("orders has %+v", c)
	}
	wantTrimmed(t, s, "again")

	s, said = moveIn(t, mem, "meta", complete(oncelog.TakeOverForce))
	if said != "" || must(s.Property(kraft.AccessProperty)) != "" {
		t.Errorf("something was taken again: %s", said)
	}
	wantTrimmed(t, s, "again")
}

// TestTakeOver_Unknown: nothing is removed while something is not known, and the log says how to
// supply it.
func TestTakeOver_Unknown(t *testing.T) {
	const log = "meta/__cluster_metadata-0/00000000000000000000.log"
	usedBefore := func(mem *vfs.Mem) { // by a release that recorded nothing about the metadata
		s, _ := moveIn(t, mem, "", nil)
		check(s.SetProperty(t.Context(), kraft.StateProperty, ""))
		check(s.Close(t.Context()))
	}
	auto, force := complete(oncelog.TakeOverAuto), complete(oncelog.TakeOverForce)
	for name, c := range map[string]struct {
		prepare       func(*vfs.Mem)
		metadata      string
		first, second *oncelog.KafkaOptions
		advice        string
	}{
		"no metadata":   {func(*vfs.Mem) {}, "", auto, auto, "Name the directory"},
		"no defaults":   {func(*vfs.Mem) {}, "meta", &oncelog.KafkaOptions{}, auto, "server.properties"},
		"used before":   {usedBefore, "meta", auto, force, "in use before"},
		"declined":      {func(*vfs.Mem) {}, "meta", complete(oncelog.TakeOverNever), force, "Set cleanup.policy"},
		"torn end":      {func(mem *vfs.Mem) { writeMem(t, mem, log, append(must(vfs.ReadFile(mem, log, 1<<20)), 1, 2, 3)) }, "meta", auto, force, "torn"},
		"manifest lost": {func(mem *vfs.Mem) { usedBefore(mem); check(mem.Remove("data/oncelog.manifest")) }, "meta", auto, force, "in use before"},
	} {
		t.Run(name, func(t *testing.T) {
			mem := kafkaNode(t)
			c.prepare(mem)
			for range 2 {
				s, said := moveIn(t, mem, c.metadata, c.first)
				wantSaid(t, said, c.advice, "clicks")
				if _, known := new(must(s.Topic("clicks"))).Cleanup(); known {
					t.Error("the policy is known")
				}
				wantTrimmed(t, s)
			}
			s, _ := moveIn(t, mem, "meta", c.second)
			wantTrimmed(t, s, dueOnNode...)
		})
	}
}

// TestTakeOver_Foreign: neither the metadata of another cluster counts, nor that of another topic
// with the same name.
func TestTakeOver_Foreign(t *testing.T) {
	mem := kafkaNode(t)
	writeMem(t, mem, "data/clicks-0/partition.metadata", []byte("version: 0\ntopic_id: O33oiga5SCGWI1kTsJFt5A"))
	s, said := moveIn(t, mem, "meta", complete(oncelog.TakeOverAuto))
	wantSaid(t, said, "topics=clicks")
	wantTrimmed(t, s, "again")

	mem = kafkaNode(t)
	writeMem(t, mem, "meta/meta.properties", []byte("version=1\nnode.id=3\ncluster.id=O33oiga5SCGWI1kTsJFt5A\n"))
	s, said = moveIn(t, mem, "meta", complete(oncelog.TakeOverAuto))
	wantSaid(t, said, "belongs to the cluster")
	wantTrimmed(t, s)
	if _, err := oncelog.Open("data", oncelog.Options{FS: mem, Manual: true, MetadataDir: "meta", Kafka: complete(oncelog.TakeOverForce)}); err == nil {
		t.Error("it was forced, and there is no error")
	}
}

// TestTakeOver_PowerLoss: wherever the power ends in the first start, the second has everything.
func TestTakeOver_PowerLoss(t *testing.T) {
	var clones []*vfs.Mem
	mem := kafkaNode(t)
	s, _ := moveIn(t, faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.SyncDir || op.Kind == faultfs.Rename {
			clones = append(clones, mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepNone}), mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll}))
		}
		return nil
	}}), "meta", complete(oncelog.TakeOverAuto))
	during := slices.Clone(clones)
	check(s.Close(t.Context()))
	if len(during) < 8 {
		t.Fatalf("only %d crashes", len(during))
	}
	for i, clone := range during {
		s, said := moveIn(t, clone, "meta", complete(oncelog.TakeOverAuto))
		if !strings.Contains(must(s.Property(kraft.AccessProperty)), "User:hr") || owner.Inside(s).TopicDefaults().Cluster["max.message.bytes"] != "3000000" {
			t.Errorf("crash %d: rules or defaults are missing: %s", i, said)
		}
		wantTrimmed(t, s, dueOnNode...)
	}
}

// TestTopicDefaults_Changed: a new default counts before anything is removed by the old one, and a
// change that fails changes nothing.
func TestTopicDefaults_Changed(t *testing.T) {
	mem := kafkaNode(t)
	s, _ := moveIn(t, mem, "meta", complete(oncelog.TakeOverAuto))
	check(s.Close(t.Context()))
	fsys := faultfs.New(mem, faultfs.Plan{})
	s, _ = moveIn(t, fsys, "meta", &oncelog.KafkaOptions{Defaults: map[string]string{"retention.ms": "-1"}, DefaultsComplete: true})
	full := errors.New("no space")
	fsys.SetPlan(faultfs.FailNth(0, full))
	err := owner.Inside(s).ChangeTopicDefaults(t.Context(), func(d *oncelog.TopicDefaults) error { d.Cluster["retention.ms"] = "1"; return nil })
	if _, changed := owner.Inside(s).TopicDefaults().Cluster["retention.ms"]; !errors.Is(err, full) || changed {
		t.Errorf("got %v and %v", err, owner.Inside(s).TopicDefaults())
	}
	wantTrimmed(t, s)
}

// TestTopicConfig_ExtraStays: the text of a program comes back as it was, whatever it looks like.
func TestTopicConfig_ExtraStays(t *testing.T) {
	for _, c := range []oncelog.TopicConfig{{Extra: "{\"oncelog\":1}\nx"}, {Extra: `{"oncelog":1}`}, {Extra: "a\nb", Settings: `{"oncelog":1}`}, {Settings: `{"oncelog":1}`}} {
		mem := vfs.NewMem()
		s, _ := moveIn(t, mem, "", nil)
		check(errors.Join(s.CreateTopic(t.Context(), "t", c), s.Close(t.Context())))
		s, _ = moveIn(t, mem, "", nil)
		if got := must(s.Topic("t")).Config; got != c {
			t.Errorf("got %+v, want %+v", got, c)
		}
		check(s.Close(t.Context()))
	}
}

// TestTakeOver_Copy: a backup of a Kafka node does not count as a directory that was in use.
func TestTakeOver_Copy(t *testing.T) {
	mem := kafkaNode(t)
	s := must(oncelog.Open("data", oncelog.Options{FS: mem, ReadOnly: true}))
	check(errors.Join(s.Snapshot(t.Context(), "copy"), s.Close(t.Context())))
	wantTrimmed(t, must(oncelog.Open("copy", oncelog.Options{FS: mem, MetadataDir: "meta", Kafka: complete(oncelog.TakeOverAuto)})), dueOnNode...)
}
