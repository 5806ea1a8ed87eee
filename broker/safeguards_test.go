package broker

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

const year = 365 * 24 * time.Hour

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

func wantNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keeping gives options the settings that an operator keeps in a file.
func keeping(o *Options) {
	o.Topics = map[string]string{"retention.ms": "-1"}
	o.Store.OffsetsRetention = year
	o.Access = AccessOptions{Enforce: true, AllowWithoutRule: true}
}

// protectLedger lets only one user describe the topic "ledger".
func (k *bed) protectLedger() {
	rule := auth.Rule{Kind: kmsg.ACLResourceTypeTopic, Pattern: kmsg.ACLResourcePatternTypeLiteral, Name: "ledger",
		User: "User:payroll", Host: "*", Operation: kmsg.ACLOperationAll, Permission: kmsg.ACLPermissionTypeAllow}
	until(k.t, "the ACL is added", func() bool {
		_, err := k.running[k.leader()].role().acls.Add(k.t.Context(), []auth.Rule{rule})
		return err == nil
	})
}

func (k *bed) moveLead(to int32) {
	until(k.t, "the lead has moved", func() bool {
		leader := k.inSync()
		return leader == to || (k.running[leader].Node().Transfer(k.t.Context(), to) == nil && k.inSync() == to)
	})
}

// wantKept checks that the leader keeps the records of "ledger" and the offsets, and that no node shows that topic.
func (k *bed) wantKept() {
	k.t.Helper()
	store := k.running[k.inSync()].Store()
	config, found := owner.Inside(store).Catalog().TopicConfig("ledger")
	if retention := owner.Inside(store).Offsets().Retention(); !found || config.RetentionAge != 0 || retention != year {
		k.t.Errorf("the topic has %+v, and offsets are kept for %v", config, retention)
	}
	for id := range k.running {
		until(k.t, "the node enforces the ACL", func() bool {
			return hasCode(at[*kmsg.MetadataResponse](k, id, metadataOfTopic("ledger")), kerr.TopicAuthorizationFailed.Code)
		})
	}
}

func TestForgottenOptions_Node(t *testing.T) {
	sample.Slow(t)
	k := emptyBed(t, Options{Declared: []DeclaredTopic{{Name: "ledger"}}})
	k.adjust = func(_ int32, o *Options) { keeping(o) }
	k.startAll().protectLedger()
	k.wantKept()

	// The former leader is refused at once.
	old := k.inSync()
	k.kill(old)
	_, err := Start("", Options{Cluster: &cluster.Options{Node: old, Peers: k.peers}, Store: oncelog.Options{FS: k.disks[old]}})
	for _, text := range []string{"authorizer.class.name", "log.retention.ms=-1", "offsets.retention.minutes=525600"} {
		wantRefusal(t, err, text)
	}
	k.wantKept()
	k.start(old)
	k.wantKept()

	// A new node stops when it has the cluster's store, and has never served.
	k.addPort(4)
	k.adjust = nil
	k.start(4)
	added := k.running[4]
	delete(k.running, 4)
	until(t, "the node is added", func() bool {
		return added.Node().Err() != nil || k.running[k.leader()].Node().Add(t.Context(), 4, k.peers[4]) == nil
	})
	until(t, "the new node stops", func() bool { return added.Node().Err() != nil })
	wantRefusal(t, added.Node().Err(), "log.retention.ms=-1")
	if added.cluster.lease.confirmed.Load() != nil {
		t.Error("the new node has served clients")
	}
	k.running[4] = added
	k.kill(4)
	k.wantKept()

	// The advice works.
	k.adjust = func(_ int32, o *Options) {
		o.Topics = map[string]string{"retention.ms": "604800000"}
		o.Store.OffsetsRetention = 10080 * time.Minute
		o.Access.SuperUsers = []string{anonymous}
	}
	k.start(4)
	until(t, "the new node serves", func() bool { return k.running[4].Health() == nil })
}

// TestForgottenOptions_RollingChange: a node that has yet to get new settings goes on, and undoes none of them.
func TestForgottenOptions_RollingChange(t *testing.T) {
	sample.Slow(t)
	k := newBed(t, Options{Declared: []DeclaredTopic{{Name: "ledger"}}})
	k.adjust = func(_ int32, o *Options) { keeping(o) }
	k.kill(1)
	k.start(1)
	k.moveLead(1)
	k.protectLedger()
	k.wantKept()
	k.moveLead(2)
	k.wantKept()
	k.kill(1)
	k.moveLead(3)
	k.wantKept()
}

// TestForgottenOptions_ProgramsStore: a broker keeps the topics of a program, and does not delete its old offsets.
func TestForgottenOptions_ProgramsStore(t *testing.T) {
	for _, age := range []time.Duration{6 * 24 * time.Hour, 8 * 24 * time.Hour} {
		o := oncelog.Options{FS: oncelog.NewMemFS(), Now: func() time.Time { return time.Now().Add(-age) }}
		store, err := oncelog.Open("data", o)
		wantNoError(t, err)
		wantNoError(t, store.CreateTopic(t.Context(), "ledger", oncelog.TopicConfig{}))
		wantNoError(t, store.Groups().Commit(t.Context(), "billing", []oncelog.OffsetCommit{{Partition: oncelog.TopicPartition{Topic: "ledger"}}}, oncelog.CommitOptions{}))
		wantNoError(t, store.Close(t.Context()))

		o.Now = nil
		if age > 7*24*time.Hour {
			for range 2 {
				_, err = Start("data", Options{Store: o})
				wantRefusal(t, err, `"billing"`)
			}
			o.OffsetsRetention = 52560000 * time.Minute
			wantRefusal(t, err, "offsets.retention.minutes=52560000")
		}
		b, err := Start("data", Options{Store: o})
		wantNoError(t, err)
		if config, _ := owner.Inside(b.Store()).Catalog().TopicConfig("ledger"); config.RetentionAge != 0 {
			t.Errorf("the topic has got %+v", config)
		}
		wantNoError(t, b.Close(t.Context()))
	}
}

// TestForgottenOptions_Store: a program that configures the store itself is refused too.
func TestForgottenOptions_Store(t *testing.T) {
	o := Options{Declared: []DeclaredTopic{{Name: "ledger"}}, Store: oncelog.Options{FS: oncelog.NewMemFS()}}
	keeping(&o)
	b, err := Start("data", o)
	wantNoError(t, err)
	wantNoError(t, b.Close(t.Context()))
	_, err = oncelog.Open("data", oncelog.Options{FS: o.Store.FS, Kafka: &oncelog.KafkaOptions{}})
	wantRefusal(t, err, "retention.ms in the defaults of topics")
	store, err := oncelog.Open("data", oncelog.Options{FS: o.Store.FS})
	wantNoError(t, err)
	_, err = New(store, Options{})
	wantRefusal(t, err, "log.retention.ms=-1")
	wantNoError(t, store.Close(t.Context()))
}

// startOnce starts a broker on a disk, calls use unless that is nil, and stops the broker.
func startOnce(t *testing.T, disk oncelog.FS, o Options, use func(*oncelog.Store)) error {
	o.Store.FS = disk
	o.Store.Direct = true
	b, err := Start("data", o)
	if err != nil {
		return err
	}
	if use != nil {
		use(b.Store())
	}
	return b.Close(t.Context())
}

func TestForgottenOptions_Timers(t *testing.T) {
	ownRetention := []DeclaredTopic{{Name: "later", Configs: map[string]string{"retention.ms": "604800000"}}}
	asEarlierRelease := func(store *oncelog.Store) {
		wantNoError(t, store.SetProperty(t.Context(), datadir.SafeguardsProperty, ""))
	}
	for _, c := range []struct {
		declared []DeclaredTopic
		use      func(*oncelog.Store)
	}{{}, {declared: ownRetention}, {use: asEarlierRelease}} {
		disk := oncelog.NewMemFS()
		wantNoError(t, startOnce(t, disk, Options{Timers: laterToDue, Declared: c.declared}, c.use))
		wantRefusal(t, startOnce(t, disk, Options{}, nil), "oncelog.timers=none")
		wantNoError(t, startOnce(t, disk, Options{Timers: []oncelog.TimerOptions{}}, nil))
		wantNoError(t, startOnce(t, disk, Options{}, nil))
	}

	// Timers whose input is deleted are not missed.
	disk := oncelog.NewMemFS()
	wantNoError(t, startOnce(t, disk, Options{Timers: laterToDue}, nil))
	store, err := oncelog.Open("data", oncelog.Options{FS: disk, Direct: true})
	wantNoError(t, err)
	_, err = New(store, Options{})
	wantRefusal(t, err, "oncelog.timers=none")
	wantNoError(t, store.DeleteTopic(t.Context(), "later"))
	wantNoError(t, store.Close(t.Context()))
	wantNoError(t, startOnce(t, disk, Options{}, nil))
}

// A node that has yet to get the setting runs the timers of its cluster when it leads.
func TestForgottenOptions_TimersInRollingChange(t *testing.T) {
	sample.Slow(t)
	k := newBed(t, Options{Declared: []DeclaredTopic{{Name: "due"}}})
	k.adjust = func(_ int32, o *Options) { o.Timers = laterToDue }
	k.kill(1)
	k.start(1)
	k.moveLead(1)
	until(t, "the first node leads", func() bool { return k.running[1].role().leads })
	k.moveLead(2)
	until(t, "the second node leads", func() bool { return k.running[2].role().leads })
	store := k.running[2].Store()
	p, err := store.NewProducer(t.Context(), oncelog.ProducerOptions{})
	wantNoError(t, err)
	_, err = p.SendAndWait(t.Context(), "later", oncelog.Message{Value: []byte("a")}.At(time.Time{}, ""))
	wantNoError(t, err)
	until(t, "the timer has fired", func() bool { return slices.Equal(dueValues(t, store), []string{"a"}) })
}

func TestForgottenOptions_Bucket(t *testing.T) {
	const day = 24 * time.Hour
	for property, with := range map[string]func(time.Duration) oncelog.TierOptions{
		"oncelog.tier.checkpoint.retention.ms": func(d time.Duration) oncelog.TierOptions { return oncelog.TierOptions{RestorePointRetention: d} },
		"oncelog.tier.delete.delay.ms":         func(d time.Duration) oncelog.TierOptions { return oncelog.TierOptions{DeleteDelay: d} },
	} {
		disk, bucket := oncelog.NewMemFS(), membucket.New()
		start := func(d time.Duration) error {
			tier := with(d)
			tier.Bucket = bucket
			return startOnce(t, disk, Options{Store: oncelog.Options{Tier: tier}}, nil)
		}
		wantNoError(t, start(30*day))
		wantRefusal(t, start(0), property+"=2592000000")
		wantNoError(t, startOnce(t, disk, Options{}, nil)) // Without the bucket, nothing is deleted there.
		wantRefusal(t, start(0), property+"=2592000000")
		wantNoError(t, start(day))
		wantNoError(t, start(0))
	}
}

// A store that leads without the setting keeps the restore points for as long as a broker has recorded.
func TestForgottenOptions_StoreKeepsRestorePoints(t *testing.T) {
	disk, bucket := oncelog.NewMemFS(), membucket.New()
	tier := oncelog.TierOptions{Bucket: bucket, RestorePointRetention: year}
	wantNoError(t, startOnce(t, disk, Options{Store: oncelog.Options{Tier: tier}, Declared: []DeclaredTopic{{Name: "orders"}}}, nil))
	now := time.Now()
	o := oncelog.Options{FS: disk, Direct: true, Manual: true, Tier: oncelog.TierOptions{Bucket: bucket}, Now: func() time.Time { return now }}
	store, err := oncelog.Open("data", o)
	wantNoError(t, err)
	defer store.Close(t.Context())
	began := now
	for range 4 {
		wantNoError(t, store.SetProperty(t.Context(), "changed", now.String()))
		wantNoError(t, store.SyncTier(t.Context()))
		for end := now.Add(24 * time.Hour); now.Before(end); now = now.Add(30 * time.Second) {
			owner.Inside(store).Clock().Look()
		}
	}
	points, err := oncelog.RestorePoints(t.Context(), bucket)
	wantNoError(t, err)
	if !slices.ContainsFunc(points, func(p oncelog.RestorePoint) bool { return p.Time.Before(began.Add(time.Hour)) }) {
		t.Errorf("the points of the first day are gone: %v", points)
	}
}
