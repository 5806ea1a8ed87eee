package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// describeQuotas answers DescribeClientQuotas.
func describeQuotas(c *call, req *kmsg.DescribeClientQuotasRequest) *kmsg.DescribeClientQuotasResponse {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	var selected []quota.Setting
	err := c.access.mayCluster(kmsg.ACLOperationDescribeConfigs)
	if err == nil {
		selected, err = c.quotas.table().Describe(req)
	}
	if resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err); err != nil {
		return resp
	}
	resp.Entries = make([]kmsg.DescribeClientQuotasResponseEntry, len(selected))
	for i, s := range selected {
		a := &resp.Entries[i]
		for _, kind := range s.Entity.Types() {
			a.Entity = append(a.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind, Name: s.Entity[kind]})
		}
		for _, key := range slices.Sorted(maps.Keys(s.Values)) {
			a.Values = append(a.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: key, Value: s.Values[key]})
		}
	}
	return resp
}

// alterQuotas answers AlterClientQuotas. Either all entries without an error are stored, or none.
func alterQuotas(c *call, req *kmsg.AlterClientQuotasRequest) *kmsg.AlterClientQuotasResponse {
	if err := c.access.mayCluster(kmsg.ACLOperationAlterConfigs); err != nil {
		return quotasRefused(req, err)
	}
	outcomes, failed := c.quotas.alter(c.ctx, req)
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for _, o := range outcomes {
		if len(o.Changes) > 0 && !req.ValidateOnly {
			c.audit.logChange(failed, quotaChanged, "entity", o.Entity.String(),
				"change", listOf(o.Changes, func(change string) string { return change }))
		}
		a, err := kmsg.NewAlterClientQuotasResponseEntry(), cmp.Or(o.Err, failed)
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		for _, kind := range o.Entity.Types() {
			a.Entity = append(a.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: kind, Name: o.Entity[kind]})
		}
		resp.Entries = append(resp.Entries, a)
	}
	return resp
}

func refuseAlterQuotas(_ *call, req *kmsg.AlterClientQuotasRequest, reason *refusal.Error) reply {
	return ready(quotasRefused(req, reason))
}

// quotasRefused returns a response with one error for all entries.
func quotasRefused(req *kmsg.AlterClientQuotasRequest, reason error) *kmsg.AlterClientQuotasResponse {
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for _, e := range req.Entries {
		a := kmsg.NewAlterClientQuotasResponseEntry()
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(reason), message(reason)
		for _, x := range e.Entity {
			a.Entity = append(a.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: x.Type, Name: x.Name})
		}
		resp.Entries = append(resp.Entries, a)
	}
	return resp
}
