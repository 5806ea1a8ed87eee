package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// errNoRules is returned where access rules have no effect.
var errNoRules = refusal.New(errorcode.SecurityDisabled, "the broker does not enforce access rules")

// mayRules returns an error if the user may not use the rules in this way.
func (c *call) mayRules(do kmsg.ACLOperation) error {
	if !c.access.Enforce {
		return errNoRules
	}
	return c.mayCluster(do)
}

// describeACLs answers DescribeAcls, which lists access rules.
func describeACLs(c *call, req *kmsg.DescribeACLsRequest) *kmsg.DescribeACLsResponse {
	resp := kmsg.NewPtrDescribeACLsResponse()
	f := filter{req.ResourceType, req.ResourcePatternType, req.ResourceName, req.Principal, req.Host, req.Operation, req.PermissionType}
	err := c.mayRules(kmsg.ACLOperationDescribe)
	if err == nil {
		err = f.check()
	}
	if resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err); err != nil {
		return resp
	}
	for _, r := range c.access.rules.Load().list { // those of a resource follow each other
		if !f.selects(&r) {
			continue
		}
		if n := len(resp.Resources); n == 0 || resp.Resources[n-1].ResourceType != r.Kind || resp.Resources[n-1].ResourceName != r.Name || resp.Resources[n-1].ResourcePatternType != r.Pattern {
			a := kmsg.NewDescribeACLsResponseResource()
			a.ResourceType, a.ResourceName, a.ResourcePatternType = r.Kind, r.Name, r.Pattern
			resp.Resources = append(resp.Resources, a)
		}
		x := kmsg.NewDescribeACLsResponseResourceACL()
		x.Principal, x.Host, x.Operation, x.PermissionType = r.User, r.Host, r.Operation, r.Permission
		a := &resp.Resources[len(resp.Resources)-1]
		a.ACLs = append(a.ACLs, x)
	}
	return resp
}

// changeRules changes the access rules, and logs it.
func (c *call) changeRules(change func([]rule) []rule) error {
	var added, removed []rule
	err := c.access.change(c.ctx, func(list []rule) []rule {
		before := slices.Clone(list)
		list = change(list)
		added, removed = rulesBeyond(list, before), rulesBeyond(before, list)
		return list
	})
	switch {
	case len(added) > 0:
		return c.logChange(err, rulesAdded, "rules", len(added), "which", listOf(added, ruleText))
	case len(removed) > 0:
		return c.logChange(err, rulesRemoved, "rules", len(removed), "which", listOf(removed, ruleText))
	}
	return err
}

// createACLs answers CreateAcls. Either all rules without an error are added, or none.
func createACLs(c *call, req *kmsg.CreateACLsRequest) *kmsg.CreateACLsResponse {
	denied := c.mayRules(kmsg.ACLOperationAlter)
	errs := make([]error, len(req.Creations))
	var added []rule
	for i, x := range req.Creations {
		r := rule{x.ResourceType, x.ResourcePatternType, x.ResourceName, x.Principal, x.Host, x.Operation, x.PermissionType}
		if errs[i] = denied; denied == nil {
			errs[i] = r.check()
		}
		if errs[i] == nil {
			added = append(added, r)
		}
	}
	var failed error
	if len(added) > 0 {
		failed = c.changeRules(func(list []rule) []rule { return append(list, added...) })
	}
	resp := kmsg.NewPtrCreateACLsResponse()
	for _, err := range errs {
		if err == nil {
			err = failed
		}
		a := kmsg.NewCreateACLsResponseResult()
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// deleteACLs answers DeleteAcls, which deletes the rules that filters select, in one change. Each
// filter reports all rules that it selects, also those that another one selects.
func deleteACLs(c *call, req *kmsg.DeleteACLsRequest) *kmsg.DeleteACLsResponse {
	resp := kmsg.NewPtrDeleteACLsResponse()
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	failed := c.mayRules(kmsg.ACLOperationAlter)
	if failed == nil {
		failed = c.changeRules(func(list []rule) []rule { return deleteSelected(list, req.Filters, resp.Results) })
	}
	if failed != nil {
		for i := range resp.Results {
			resp.Results[i] = kmsg.DeleteACLsResponseResult{ErrorCode: refusal.CodeOf(failed),
				ErrorMessage: message(failed)}
		}
	}
	return resp
}

// deleteSelected returns the rules that no filter selects, and fills in the result of each filter.
func deleteSelected(list []rule, filters []kmsg.DeleteACLsRequestFilter, results []kmsg.DeleteACLsResponseResult) []rule {
	deleted, left := map[rule]bool{}, selectedMax
	for i, x := range filters {
		f := filter{x.ResourceType, x.ResourcePatternType, x.ResourceName, x.Principal, x.Host, x.Operation, x.PermissionType}
		selected, err := f.among(list, left)
		results[i].ErrorCode, results[i].ErrorMessage = refusal.CodeOf(err), message(err)
		left -= len(selected)
		for _, r := range selected {
			deleted[r] = true
			m := kmsg.NewDeleteACLsResponseResultMatchingACL()
			m.ResourceType, m.ResourcePatternType, m.ResourceName = r.Kind, r.Pattern, r.Name
			m.Principal, m.Host, m.Operation, m.PermissionType = r.User, r.Host, r.Operation, r.Permission
			results[i].MatchingACLs = append(results[i].MatchingACLs, m)
		}
	}
	return slices.DeleteFunc(list, func(r rule) bool { return deleted[r] })
}
