package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/scram"
	"github.com/oncelog/oncelog/broker/internal/stored"
	"github.com/oncelog/oncelog/internal/kraft"
)

// takeAccess adds the rules and users that the store has taken over to the broker's. After a crash
// it begins again; no client has changed them in between. A user that exists here stays as it is.
func (r *role) takeAccess(ctx context.Context) error {
	var theirs *kraft.Access
	if err := stored.Load(r.store, kraft.AccessProperty, &theirs); err != nil || theirs == nil {
		return err
	}
	err := r.access.change(ctx, func(list []rule) []rule {
		for _, x := range theirs.Rules {
			list = append(list, rule{Kind: kmsg.ACLResourceType(x.Resource), Pattern: kmsg.ACLResourcePatternType(x.Pattern), Name: x.Name,
				User: x.Principal, Host: x.Host, Operation: kmsg.ACLOperation(x.Operation), Permission: kmsg.ACLPermissionType(x.Permission)})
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
			r.logger.Warn("a password of Kafka has an unknown mechanism, and was not taken over", "user", c.User, "mechanism", c.Mechanism)
			continue
		}
		if moved[c.User] == nil {
			moved[c.User] = credentials{}
		}
		moved[c.User][m.Name] = scram.Credential{Salt: c.Salt, Iterations: int(c.Iterations), StoredKey: c.StoredKey, ServerKey: c.ServerKey}
	}
	err = r.users.change(ctx, func(all passwords) bool {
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
	return r.store.SetProperty(ctx, kraft.AccessProperty, "")
}
