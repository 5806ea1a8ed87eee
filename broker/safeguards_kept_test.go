package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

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
