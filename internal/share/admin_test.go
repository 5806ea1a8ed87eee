package share_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// listed returns what __consumer_offsets says about the partitions of the group.
func (r *rig) listed() string {
	records, err := owner.Inside(r.store.Groups()).Records(r.ctx, "g")
	if r.must(err); len(records) == 0 {
		return "nothing"
	}
	v, err := grouprecord.ReadValue(grouprecord.TypeShareState, records[0].Value)
	r.must(err)
	text := ""
	for _, t := range v.(*grouprecord.ShareState).Initialized {
		text += fmt.Sprint(t.Topic, t.Partitions)
	}
	return text
}

func TestUnused_CreatesNothing(t *testing.T) {
	r := manual(t, share.Config{})
	groups, err := r.shares.Groups(r.ctx)
	r.must(err)
	if _, err := r.shares.Find(r.ctx, r.key()); !errors.Is(err, share.ErrNoState) {
		t.Errorf("Find returned %v", err)
	}
	r.must(r.shares.Delete(r.ctx, "g"))
	r.store.Work(r.ctx)
	if topics := r.store.Topics(); len(groups) > 0 || len(topics) != 1 {
		t.Errorf("there are the groups %v and the topics %v", groups, topics)
	}
}

func TestInitializeAndDelete(t *testing.T) {
	r := manual(t, share.Config{})
	r.must(r.store.CreateTopic(r.ctx, "more", oncelog.TopicConfig{Partitions: 2}))
	more, err := r.store.Topic("more")
	r.must(err)
	r.must(r.shares.Initialize(r.ctx, "g", r.key().Topic, more.ID))
	r.powerLoss()
	if got := r.listed(); got != "jobs[0]more[0 1]" {
		t.Errorf("listed: %s", got)
	}
	r.must(r.shares.Delete(r.ctx, "g", more.ID))
	r.powerLoss()
	if r.wantProgress(-1, -1); r.listed() != "jobs[0]" {
		t.Errorf("listed: %s", r.listed())
	}
	detach, err := r.shares.Attach("g", share.Config{})
	r.must(err)
	if err := r.store.Groups().Delete(r.ctx, "g"); !errors.Is(err, share.ErrInUse) {
		t.Errorf("with an open queue: %v", err)
	}
	detach()
	r.must(r.store.Groups().Delete(r.ctx, "g"))
	r.powerLoss()
	if groups, err := r.shares.Groups(r.ctx); len(groups) > 0 || err != nil || r.listed() != "nothing" {
		t.Errorf("groups: %v, %v; listed: %s", groups, err, r.listed())
	}
}

// TestDelete_Interrupted: a group exists for as long as it has progress, so that its deletion can be repeated.
// Otherwise a new group with the same name would skip records.
func TestDelete_Interrupted(t *testing.T) {
	r := manual(t, share.Config{})
	r.produce(2)
	r.want(alice, 2, "[{0 1 1}]")
	r.ack(alice, 0, 1, share.Accept)
	var crashes []*oncelog.MemFS
	r.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write || op.Kind == faultfs.Sync {
			crashes = append(crashes, r.mem.CrashClone(vfs.CrashOptions{}))
		}
		return nil
	}})
	r.must(r.store.Groups().Delete(r.ctx, "g"))
	r.fs.SetPlan(faultfs.Plan{})
	for _, mem := range append(crashes, r.mem.CrashClone(vfs.CrashOptions{})) {
		r.open(mem)
		if err := r.store.Groups().Delete(r.ctx, "g"); !errors.Is(err, oncelog.ErrUnknownGroup) {
			r.must(err)
		}
		r.want(bob, 2, "[{0 1 1}]")
		r.must(r.store.Close(r.ctx))
	}
}

func TestInitialize_AddedPartition(t *testing.T) {
	r := manual(t, share.Config{})
	r.must(r.shares.Initialize(r.ctx, "g", r.key().Topic))
	r.must(r.store.AddPartitions(r.ctx, jobs.Topic, 2))
	r.powerLoss()
	r.must(r.shares.Initialize(r.ctx, "g", r.key().Topic))
	if list, err := r.shares.Describe(r.ctx, "g"); err != nil || len(list) != 2 || list[0].Start != -1 || list[1].Start != 0 {
		t.Errorf("the progress is %+v, %v", list, err)
	}
}

func TestTopicCreatedAgain(t *testing.T) {
	r := manual(t, share.Config{})
	r.produce(3)
	r.want(alice, 3, "[{0 2 1}]")
	r.ack(alice, 0, 1, share.Accept)
	old := r.partition()
	r.must(r.store.DeleteTopic(r.ctx, jobs.Topic))
	if got := r.listed(); got != "" || r.shares.Stats().Partitions != 0 {
		t.Errorf("listed: %s; totals: %+v", got, r.shares.Stats())
	}
	r.must(r.store.CreateTopic(r.ctx, jobs.Topic, oncelog.TopicConfig{}))
	r.produce(3)
	if _, _, err := old.Next(r.ctx); !errors.Is(err, share.ErrStale) {
		t.Errorf("the old partition returned %v", err)
	}
	if _, err := r.shares.Partition(r.ctx, old.Key()); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("the old key returned %v", err)
	}
	r.want(alice, 3, "[{0 2 1}]")
	r.wantProgress(0, 3)
}

func TestRefused(t *testing.T) {
	r := manual(t, share.Config{})
	r.must(r.store.Groups().Commit(r.ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(jobs, 0)}, oncelog.CommitOptions{}))
	_, err := r.shares.Attach("h", share.Config{LockDuration: time.Second})
	r.must(err)
	partition := func(k share.Key) error { _, err := r.shares.Partition(r.ctx, k); return err }
	attach := func(c share.Config) error { _, err := r.shares.Attach("h", c); return err }
	id := r.key().Topic
	r.must(r.shares.Initialize(r.ctx, "h", id))
	for i, c := range [][2]error{
		{partition(r.key()), share.ErrGroupType},
		{r.store.Groups().Commit(r.ctx, "h", []oncelog.OffsetCommit{oncelog.OffsetOf(jobs, 0)}, oncelog.CommitOptions{}), oncelog.ErrInvalidGroup},
		{partition(share.Key{Topic: id}), share.ErrInvalidGroup},
		{partition(share.Key{Group: "h", Topic: id, Index: 1}), oncelog.ErrUnknownPartition},
		{partition(share.Key{Group: "h"}), oncelog.ErrUnknownPartition},
		{r.shares.Alter(r.ctx, "i", []share.Start{{Topic: id, Offset: -2}}), share.ErrInvalidOffset},
		{attach(share.Config{LockDuration: time.Minute}), share.ErrConfig},
		{attach(share.Config{LocksMax: share.LocksMaxMax + 1}), share.ErrConfig},
		{attach(share.Config{DeliveryLimit: 9}), nil},
	} {
		if !errors.Is(c[0], c[1]) {
			t.Errorf("case %d: got %v, want %v", i, c[0], c[1])
		}
	}
}

// TestManifestVersion: earlier releases read up to version 2, and would compact the state.
func TestManifestVersion(t *testing.T) {
	r := manual(t, share.Config{})
	for _, want := range []string{`"version": 1,`, `"version": 3,`} {
		text, err := vfs.ReadFile(r.mem, "data/"+datadir.ManifestFile, 1<<20)
		if r.must(err); !strings.Contains(string(text), want) {
			t.Errorf("the manifest lacks %s: %s", want, text)
		}
		r.partition()
	}
}

// TestStateTopic_Configuration: Kafka must not compact a topic that was created with these values.
func TestStateTopic_Configuration(t *testing.T) {
	r := manual(t, share.Config{})
	r.partition()
	info, err := r.store.Topic(stateLog.Topic)
	r.must(err)
	settings := topicconfig.Of(&topicconfig.Topic{Name: info.Name, Config: topicconfig.Config(info.Config), Stored: true})
	for name, want := range map[string]string{"cleanup.policy": "delete", "retention.ms": "-1"} {
		if got := settings.Values(topicconfig.Find(name), &topicconfig.Defaults{})[0].Text; got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

// TestForeignState opens a state topic with 7 partitions, without metadata that has that number. The first
// group is ahead of the records, as after a power loss under Kafka.
func TestForeignState(t *testing.T) {
	const partitions, groups = 7, 40
	r := manual(t, share.Config{})
	r.produce(groups)
	r.must(r.store.CreateTopic(r.ctx, "state", oncelog.TopicConfig{Partitions: partitions}))
	key := func(i int) share.Key { return share.Key{Group: fmt.Sprint("group-", i*i), Topic: r.key().Topic} }
	for i := range groups {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		for kind, start := range []int{0, cmp.Or(i, 99)} {
			value := staterecord.Value{StateEpoch: 3, LeaderEpoch: 2, Start: int64(start)}
			w.Add(0, staterecord.AppendKey(nil, staterecord.Type(kind), key(i)), staterecord.AppendValue(nil, staterecord.Type(kind), &value))
		}
		b, err := w.Finish()
		r.must(err)
		_, err = r.store.Append(r.ctx, oncelog.TopicPartition{Topic: "state", Index: int32(statetopic.PartitionOf(key(i).String(), partitions))}, b, oncelog.AppendOptions{})
		r.must(err)
	}
	r.must(r.store.Close(r.ctx))
	for i := range partitions {
		r.must(r.mem.Rename(fmt.Sprint("data/state-", i), fmt.Sprint("data/__share_group_state-", i)))
	}
	r.must(r.mem.Remove("data/" + datadir.ManifestFile))
	r.open(r.mem)
	r.must(r.store.CreateTopic(r.ctx, "__consumer_offsets", oncelog.TopicConfig{}))
	for i := range groups {
		p, err := r.shares.Find(r.ctx, key(i))
		r.must(err)
		if next, _, err := p.Next(r.ctx); err != nil || next != int64(cmp.Or(i, groups)) {
			t.Errorf("group %d continues at %d, %v", i, next, err)
		}
	}
}

func TestReadOnly(t *testing.T) {
	r := manual(t, share.Config{})
	r.produce(5)
	r.want(alice, 5, "[{0 4 1}]")
	x := r.begin("x")
	r.must(x.stage(alice, 0, 3))
	x.end(true)
	r.options.ReadOnly = true
	r.powerLoss()
	r.wantProgress(1, 3)
	if groups, err := r.shares.Groups(r.ctx); !slices.Equal(groups, []string{"g"}) || err != nil {
		t.Errorf("groups: %v, %v", groups, err)
	}
	if _, err := r.shares.Partition(r.ctx, r.key()); !errors.Is(err, oncelog.ErrReadOnly) {
		t.Errorf("Partition returned %v", err)
	}
}
