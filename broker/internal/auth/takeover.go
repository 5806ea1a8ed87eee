package auth

import (
	"context"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/scram"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// TakeOver adds the ACLs and users that the store has imported from a Kafka node. A user that already exists stays
// unchanged. It must run before clients are served, so that it can safely start again after a crash.
func TakeOver(ctx context.Context, acls *Authorizer, users *Users, logger *slog.Logger) error {
	var theirs *kraft.Access
	if err := persisted.Load(acls.store, kraft.AccessProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	err := acls.change(ctx, func(list []Rule) []Rule {
		for _, x := range theirs.Rules {
			list = append(list, Rule{Kind: kmsg.ACLResourceType(x.Resource),
				Pattern: kmsg.ACLResourcePatternType(x.Pattern), Name: x.Name,
				User: x.Principal, Host: x.Host, Operation: kmsg.ACLOperation(x.Operation),
				Permission: kmsg.ACLPermissionType(x.Permission)})
		}
		return list
	})
	if err != nil {
		return err
	}
	moved := passwords{}
	for _, c := range theirs.Credentials {
		m, known := scramByNumber[c.Mechanism]
		if !known {
			logger.Warn("a password of Kafka has an unknown mechanism, and was not taken over", "user", c.User,
				"mechanism", c.Mechanism)
			continue
		}
		if moved[c.User] == nil {
			moved[c.User] = credentials{}
		}
		moved[c.User][m.Name] = scram.Credential{Salt: c.Salt, Iterations: int(c.Iterations), StoredKey: c.StoredKey,
			ServerKey: c.ServerKey}
	}
	err = users.change(ctx, func(all passwords) bool {
		for name, c := range moved {
			if all[name] == nil {
				all[name] = c
			}
		}
		return len(moved) > 0
	})
	if err != nil {
		return err
	}
	return acls.store.SetProperty(ctx, kraft.AccessProperty, "")
}
