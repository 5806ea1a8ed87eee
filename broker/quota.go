package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/brokerstatus"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// QuotaOptions says how much a client may use at once under its quota. The quotas themselves are set with
// AlterClientQuotas, and stored. The zero value has Kafka's defaults.
type QuotaOptions struct {
	// Windows and WindowSize are quota.window.num and quota.window.size.seconds; 0: 11, and 1 s. A client that
	// has stayed below its quota may use the quota of Windows-1 windows at once. WindowSize is also the longest
	// throttle time for request time and for connections.
	Windows    int
	WindowSize time.Duration
	// ControllerWindows and ControllerWindowSize are controller.quota.window.num and
	// controller.quota.window.size.seconds; 0: 11, and 1 s. A client may create or delete the partitions of all
	// these windows at once.
	ControllerWindows    int
	ControllerWindowSize time.Duration
}

func (o QuotaOptions) validate() error {
	if o.Windows < 0 || o.WindowSize < 0 || o.ControllerWindows < 0 || o.ControllerWindowSize < 0 {
		return fmt.Errorf("%w: Quotas is %+v, want 0 (the default) or more in each field", oncelog.ErrInvalidOptions, o)
	}
	return nil
}

func (o QuotaOptions) newMeter() *quota.Meter {
	const windows, size = 11, time.Second
	return quota.NewMeter(
		quota.Windows{Count: cmp.Or(o.Windows, windows), Size: cmp.Or(o.WindowSize, size)},
		quota.Windows{Count: cmp.Or(o.ControllerWindows, windows), Size: cmp.Or(o.ControllerWindowSize, size)})
}

// quotasProperty has the quotas, as a list of quota.Setting. Releases without quotas keep and replicate it unread.
const quotasProperty = "client.quotas"

// quotasBytesMax limits what clients can put into that property, so that users and ACLs keep their room.
const quotasBytesMax = 2 << 20

var errQuotasTooLarge = refusal.New(errorcode.InvalidRequest, fmt.Sprintf(
	"the quotas would have more than %d MiB: delete those that are not used, or set defaults", quotasBytesMax>>20))

// storedQuotas are the quotas of a store. Its methods are safe for concurrent use.
type storedQuotas struct {
	store   *oncelog.Store
	present atomic.Pointer[quotaSet] // nil: there are none

	mu sync.Mutex // held over a change
}

// quotaSet is one version of the quotas.
type quotaSet struct {
	*quota.Table
	replaced chan struct{} // closed when there is a later version
}

// load reads the quotas of a store. It leaves out those that only a later release knows.
func (s *storedQuotas) load(store *oncelog.Store, logger *slog.Logger) error {
	s.store = store
	var list []quota.Setting
	if err := persisted.Load(store, quotasProperty, &list); err != nil {
		return err
	}
	table, unknown := s.table().Add(list)
	if len(unknown) > 0 {
		logger.Warn("some stored quotas have no effect in this release", "quotas", listOf(unknown, error.Error))
	}
	s.publish(table)
	return nil
}

func (s *storedQuotas) table() *quota.Table {
	if set := s.present.Load(); set != nil {
		return set.Table
	}
	return nil
}

func (s *storedQuotas) publish(table *quota.Table) {
	var next *quotaSet
	if table != nil {
		next = &quotaSet{table, make(chan struct{})}
	}
	if old := s.present.Swap(next); old != nil {
		close(old.replaced)
	}
}

// alter applies a request in one change of the store. It returns the outcome for each entity, and the error of
// storing the changes.
func (s *storedQuotas) alter(ctx context.Context, req *kmsg.AlterClientQuotasRequest) ([]quota.Outcome, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, outcomes := s.table().Alter(req.Entries)
	if !slices.ContainsFunc(outcomes, func(o quota.Outcome) bool { return len(o.Changes) > 0 }) {
		return outcomes, nil
	}
	text, err := encodeQuotas(next)
	before, unread := s.store.Property(quotasProperty) // an import may have exceeded the limit
	switch err = errors.Join(err, unread); {
	case err != nil:
	case len(text) > max(quotasBytesMax, len(before)):
		err = errQuotasTooLarge
	case !req.ValidateOnly:
		err = s.saveLocked(ctx, next, text)
	}
	return outcomes, err
}

func encodeQuotas(table *quota.Table) (string, error) {
	if table == nil {
		return "", nil
	}
	text, err := json.Marshal(table.Settings())
	return string(text), err
}

// saveLocked replaces the quotas, once their text is durable.
func (s *storedQuotas) saveLocked(ctx context.Context, table *quota.Table, text string) error {
	if err := s.store.SetProperty(ctx, quotasProperty, text); err != nil {
		return err
	}
	s.publish(table)
	return nil
}

// takeOver adds the quotas that the store has imported from a Kafka node. A quota that is already set stays
// unchanged. It must run before clients are served, so that it can safely start again after a crash.
func (s *storedQuotas) takeOver(ctx context.Context, logger *slog.Logger) error {
	var theirs []kraft.Quota
	if err := persisted.Load(s.store, kraft.QuotasProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	var list []quota.Setting
	for _, x := range theirs {
		list = append(list, quota.Setting{Entity: x.Entity, Values: map[string]float64{x.Key: x.Value}})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next, refused := s.table().Add(list)
	if len(refused) > 0 {
		logger.Warn("some of Kafka's quotas are not possible here, and were not taken over",
			"quotas", listOf(refused, error.Error))
	}
	text, err := encodeQuotas(next)
	if err == nil {
		err = s.saveLocked(ctx, next, text)
	}
	if err != nil {
		return err
	}
	return s.store.SetProperty(ctx, kraft.QuotasProperty, "")
}

// QuotaMetrics count how one kind of quota has throttled all clients together.
type QuotaMetrics struct {
	Quota    string        // Kafka's name, as in "producer_byte_rate"
	Count    int64         // of throttled requests, or connections
	Duration time.Duration // of their throttle times together
}

func (b *Broker) quotaMetrics() (list []QuotaMetrics) {
	for kind, total := range b.throttling.meter.Totals() {
		list = append(list, QuotaMetrics{quota.Kind(kind).String(), total.Count, total.Duration})
	}
	return list
}

// Throttled returns the clients that this broker has throttled in the last 5 minutes. It returns at most 100,
// those with the longest Duration first.
func (in inside) Throttled() (list []brokerstatus.ThrottledClient) {
	for _, t := range in.Of.throttling.meter.Throttled(time.Now()) {
		list = append(list, brokerstatus.ThrottledClient{
			Quota: t.Kind.String(), User: t.User, ClientID: t.ClientID, IP: t.IP, Others: t.Others,
			Limit: t.Limit, Rate: t.Rate, Count: t.Count, Duration: t.Duration, Until: t.Until,
		})
	}
	return list
}
