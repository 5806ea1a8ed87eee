package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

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
