package broker

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// describeQuotas answers DescribeClientQuotas: there are none. Kafka's tools ask for them with the
// credentials of users.
func describeQuotas(c *call, req *kmsg.DescribeClientQuotasRequest) *kmsg.DescribeClientQuotasResponse {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	err := cmp.Or(c.access.mayCluster(kmsg.ACLOperationDescribeConfigs), checkQuotaFilter(req.Components))
	if resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err); err == nil {
		resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	}
	return resp
}

// checkQuotaFilter returns an error for a filter that Kafka refuses.
func checkQuotaFilter(filter []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, c := range filter {
		switch {
		case c.EntityType == "" || seen[c.EntityType]:
			return refusal.New(errorcode.InvalidRequest, "a type of entity is empty, or is in the filter twice")
		case c.EntityType != "user" && c.EntityType != "client-id" && c.EntityType != "ip":
			return refusal.New(errorcode.UnsupportedVersion, "the types of entities are user, client-id and ip")
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return refusal.New(errorcode.InvalidRequest, "there is no such type of match")
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return refusal.New(errorcode.InvalidRequest, "an exact match needs a name, and the others have none")
		}
		seen[c.EntityType] = true
	}
	if seen["ip"] && len(seen) > 1 {
		return refusal.New(errorcode.InvalidRequest, "a filter for ip cannot have other types of entities")
	}
	return nil
}

// alterQuotas answers AlterClientQuotas, and refuses all quotas.
func alterQuotas(c *call, req *kmsg.AlterClientQuotasRequest) *kmsg.AlterClientQuotasResponse {
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	err := c.access.mayCluster(kmsg.ACLOperationAlterConfigs)
	if err == nil {
		err = refusal.New(errorcode.InvalidRequest, "the broker has no quotas")
	}
	for _, e := range req.Entries {
		a := kmsg.NewAlterClientQuotasResponseEntry()
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		for _, x := range e.Entity {
			a.Entity = append(a.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: x.Type, Name: x.Name})
		}
		resp.Entries = append(resp.Entries, a)
	}
	return resp
}
