package broker

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/groups"
)

// listGroups answers ListGroups. An error stands beside the groups that can be read.
func listGroups(c *call, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := kmsg.NewPtrListGroupsResponse()
	if !c.endpoints().coordinates() {
		return resp
	}
	all, err := c.groups.List(c.ctx)
	resp.ErrorCode = int16(groups.MemberCode(err))
	states, types := filterOf(req.StatesFilter), filterOf(req.TypesFilter)
	seesAll := c.access.canCluster(kmsg.ACLOperationDescribe)
	for _, g := range all {
		sees := seesAll || c.access.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, g.Group)
		if sees && states(g.GroupState) && types(g.GroupType) {
			resp.Groups = append(resp.Groups, g)
		}
	}
	return resp
}

// filterOf returns a function that reports whether a word is in a list, in any case, or the list is
// empty.
func filterOf(list []string) func(string) bool {
	words := map[string]bool{}
	for _, word := range list {
		words[strings.ToLower(strings.TrimSpace(word))] = true
	}
	return func(word string) bool { return len(words) == 0 || words[strings.ToLower(word)] }
}
