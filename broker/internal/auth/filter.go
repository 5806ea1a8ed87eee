package auth

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// filter selects ACLs. A field that is a nil pointer matches every value.
type filter kmsg.DeleteACLsRequestFilter

// check returns an error for a filter with values that do not exist.
func (f *filter) check() error {
	if f.ResourceType < kmsg.ACLResourceTypeAny || f.ResourceType > kmsg.ACLResourceTypeUser ||
		f.ResourcePatternType < kmsg.ACLResourcePatternTypeAny ||
		f.ResourcePatternType > kmsg.ACLResourcePatternTypePrefixed ||
		f.Operation < kmsg.ACLOperationAny || f.Operation > lastOperation ||
		f.PermissionType < kmsg.ACLPermissionTypeAny || f.PermissionType > kmsg.ACLPermissionTypeAllow {
		return refusal.New(errorcode.InvalidRequest, "the filter has an unknown type, pattern, operation or permission")
	}
	return nil
}

// selects reports whether a filter selects a rule.
func (f *filter) selects(r *Rule) bool {
	fits := func(want *string, have string) bool { return want == nil || *want == have }
	return (f.ResourceType == kmsg.ACLResourceTypeAny || f.ResourceType == r.Kind) && f.selectsName(r) &&
		fits(f.Principal, r.User) && fits(f.Host, r.Host) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == r.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == r.Permission)
}

func (f *filter) selectsName(r *Rule) bool {
	switch f.ResourcePatternType {
	case kmsg.ACLResourcePatternTypeAny:
		return f.ResourceName == nil || *f.ResourceName == r.Name
	case kmsg.ACLResourcePatternTypeMatch: // all rules that apply to the resource
		return f.ResourceName == nil ||
			r.covers(&Rule{Name: *f.ResourceName, Pattern: kmsg.ACLResourcePatternTypeLiteral})
	}
	return f.ResourcePatternType == r.Pattern && (f.ResourceName == nil || *f.ResourceName == r.Name)
}

// among returns the rules that a filter selects, or an error if there are more than most.
func (f *filter) among(list []Rule, most int) (selected []Rule, err error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	for i := range list {
		if !f.selects(&list[i]) {
			continue
		}
		if len(selected) == most {
			return nil, refusal.New(errorcode.InvalidRequest,
				fmt.Sprintf("one request deletes at most %d rules: use narrower filters", selectedMax))
		}
		selected = append(selected, list[i])
	}
	return selected, nil
}
