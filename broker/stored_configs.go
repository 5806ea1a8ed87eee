package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
)

// storedConfigs has what clients have set for the resources of one type, in a property of the store.
// The zero value has nothing.
type storedConfigs struct {
	store    *oncelog.Store
	property string

	mu  sync.Mutex // held over a change
	all atomic.Pointer[configsByResource]
}

// configsByResource has values by the names of resource and configuration. It is never modified.
type configsByResource map[string]map[string]string

// storedConfigsMax limits the bytes of one property, so that users and access rules keep their room.
const storedConfigsMax = 1 << 20

func (s *storedConfigs) load(store *oncelog.Store, property string) error {
	s.store, s.property = store, property
	all := configsByResource{}
	s.all.Store(&all)
	return loadProperty(store, property, &all)
}

// of returns what is set for a resource. The caller must not modify it.
func (s *storedConfigs) of(resource string) map[string]string { return s.present()[resource] }

func (s *storedConfigs) present() configsByResource {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// change replaces what is set for a resource by the result of edit. It counts when it is durable.
func (s *storedConfigs) change(ctx context.Context, resource string, validateOnly bool, edit func(set map[string]string) (map[string]string, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	set, err := edit(s.of(resource))
	if err != nil || maps.Equal(set, s.of(resource)) {
		return err
	}
	next := configsByResource{}
	maps.Copy(next, s.present())
	if next[resource] = set; len(set) == 0 {
		delete(next, resource)
	}
	text, err := json.Marshal(next)
	switch {
	case err != nil:
		return err
	case len(text) > storedConfigsMax:
		return &refusal{errorcode.InvalidConfig, fmt.Sprintf("the configurations of this type would have more than %d MiB: delete those that are not used", storedConfigsMax>>20)}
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
