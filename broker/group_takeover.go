package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// takeOver adds the group configurations that the store has imported from a Kafka node. One that is already
// set stays unchanged. It must run before clients are served, so that it can safely start again after a crash.
func (g *groupConfigs) takeOver(ctx context.Context, store *oncelog.Store, logger *slog.Logger) error {
	var theirs map[string]map[string]string
	if err := persisted.Load(store, kraft.GroupsProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	defer g.parse()
	var refused []error
	err := g.own.ChangeAll(ctx, slices.Sorted(maps.Keys(theirs)), func(group string, set map[string]string) map[string]string {
		next, reasons := g.withKafkas(group, set, theirs[group])
		for _, reason := range reasons {
			refused = append(refused, fmt.Errorf("group %q: %w", group, reason))
		}
		return next
	})
	if errors.Is(err, persisted.ErrConfigsTooLarge) {
		refused = []error{fmt.Errorf("all %d groups: %w", len(theirs), err)}
	} else if err != nil {
		return err
	}
	if len(refused) > 0 {
		logger.Warn("some of Kafka's group configurations are not possible here, and were not taken over. "+
			"No later start imports them, so set what you need with 'oncelog config set --group GROUP NAME=VALUE'",
			"configurations", listOf(refused, error.Error))
	}
	return store.SetProperty(ctx, kraft.GroupsProperty, "")
}

// withKafkas returns the configurations of a group with those of Kafka added, and why some were left out.
func (g *groupConfigs) withKafkas(group string, set, theirs map[string]string) (next map[string]string, refused []error) {
	if group == "" { // stands for the defaults here
		return nil, []error{errGroupName}
	}
	next = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		if _, own := set[name]; own {
			continue
		}
		if findGroupKey(name) == nil {
			refused = append(refused, fmt.Errorf("%s is not supported", name))
		} else if value, err := g.parseOwn(name, theirs[name]); err != nil {
			refused = append(refused, err)
		} else {
			next[name] = value
		}
	}
	maps.Copy(next, set)
	if err := g.checkSessions(next); err != nil {
		for _, name := range []string{groupSession, groupHeartbeat, shareSession, shareHeartbeat} {
			delete(next, name)
		}
		maps.Copy(next, set)
		refused = append(refused, fmt.Errorf("its session timeouts and heartbeat intervals: %w", err))
	}
	return next, refused
}
