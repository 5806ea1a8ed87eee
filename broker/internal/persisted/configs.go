package persisted

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Configs has the configurations that clients have set for the resources of one type, in a property of the store.
// The zero value is empty.
type Configs struct {
	store    *oncelog.Store
	property string

	mu  sync.Mutex // held over a change
	all atomic.Pointer[configsByResource]
}

// configsByResource has values by the names of resource and configuration. It is never modified.
type configsByResource map[string]map[string]string

// ConfigsBytesMax limits the bytes of one property, so that users and ACLs keep their room.
const ConfigsBytesMax = 1 << 20

// ErrConfigsTooLarge is the error of a change that would exceed ConfigsBytesMax.
var ErrConfigsTooLarge = refusal.New(errorcode.InvalidConfig,
	fmt.Sprintf("the configurations of this type would have more than %d MiB: delete those that are not used", ConfigsBytesMax>>20))

// Load reads the configurations from a property, in which Change then stores them.
func (s *Configs) Load(store *oncelog.Store, property string) error {
	s.store, s.property = store, property
	all := configsByResource{}
	s.all.Store(&all)
	return Load(store, property, &all)
}

// Of returns what is set for a resource. The caller must not modify it.
func (s *Configs) Of(resource string) map[string]string { return s.present()[resource] }

func (s *Configs) present() configsByResource {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Change replaces what is set for a resource by the result of edit. The change applies once it is durable.
func (s *Configs) Change(ctx context.Context, resource string, validateOnly bool,
	edit func(set map[string]string) (map[string]string, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	set, err := edit(s.Of(resource))
	if err != nil || maps.Equal(set, s.Of(resource)) {
		return err
	}
	return s.saveLocked(ctx, configsByResource{resource: set}, validateOnly)
}

// ChangeAll is Change for several resources, in one durable step.
func (s *Configs) ChangeAll(ctx context.Context, resources []string,
	edit func(resource string, set map[string]string) map[string]string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := configsByResource{}
	for _, resource := range resources {
		changed[resource] = edit(resource, s.Of(resource))
	}
	return s.saveLocked(ctx, changed, false)
}

// saveLocked replaces the configurations of some resources, once they are durable.
func (s *Configs) saveLocked(ctx context.Context, changed configsByResource, validateOnly bool) error {
	next := configsByResource{}
	maps.Copy(next, s.present())
	for resource, set := range changed {
		if next[resource] = set; len(set) == 0 {
			delete(next, resource)
		}
	}
	text, err := json.Marshal(next)
	switch {
	case err != nil:
		return err
	case len(text) > ConfigsBytesMax:
		return ErrConfigsTooLarge
	case validateOnly:
		return nil
	case len(next) == 0:
		text = nil
	}
	if err := s.store.SetProperty(ctx, s.property, string(text)); err != nil {
		return err
	}
	s.all.Store(&next)
	return nil
}

// Resources returns the names of the resources that have configurations, sorted.
func (s *Configs) Resources() []string { return slices.Sorted(maps.Keys(s.present())) }

// Apply calls use with the configurations of a resource, and blocks changes meanwhile. Of concurrent calls,
// the last one therefore sees the latest change.
func (s *Configs) Apply(resource string, use func(set map[string]string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use(s.Of(resource))
}
