package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// listGroups answers ListGroups. An error stands beside the groups that can be read.
func listGroups(c *call, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := kmsg.NewPtrListGroupsResponse()
	if !c.coordinates() {
		return resp
	}
	all, err := c.groups.list(c.ctx)
	resp.ErrorCode = int16(memberCode(err))
	states, types := filterOf(req.StatesFilter), filterOf(req.TypesFilter)
	seesAll := c.canCluster(kmsg.ACLOperationDescribe)
	for _, g := range all {
		sees := seesAll || c.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, g.Group)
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

// list returns the groups of the store, and those in memory as they are now, by name.
func (c *coordinator) list(ctx context.Context) (list []kmsg.ListGroupsResponseGroup, err error) {
	live := c.names()
	stored, err := c.store.Groups().List(ctx)
	groups := make(map[string]kmsg.ListGroupsResponseGroup, len(stored))
	for _, info := range stored {
		a := kmsg.ListGroupsResponseGroup{Group: info.Name, GroupState: string(membership.Empty), GroupType: "classic", ProtocolType: info.ProtocolType}
		switch info.Kind {
		case oncelog.GroupShare, oncelog.GroupStreams: // only Kafka knows more of them
			a.GroupType = strings.ToLower(info.Kind.String())
		case oncelog.GroupConsumer:
			a.GroupType, a.ProtocolType = "consumer", "consumer"
		}
		if groups[info.Name] = a; info.Members != 0 {
			live = append(live, info.Name)
		}
	}
	slices.Sort(live)
	for _, name := range slices.Compact(live) {
		d, failed := c.describe(ctx, name)
		if err = cmp.Or(err, failed); failed != nil || d.State == membership.Dead {
			continue
		}
		a := kmsg.ListGroupsResponseGroup{Group: name, GroupState: string(d.State), GroupType: "classic", ProtocolType: d.ProtocolType}
		if d.Consumer {
			a.GroupType = "consumer"
		}
		groups[name] = a
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) }), err
}
