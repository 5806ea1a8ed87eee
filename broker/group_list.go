package broker

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// listGroups answers ListGroups.
func listGroups(c *call, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := kmsg.NewPtrListGroupsResponse()
	stored, err := c.store.Groups().List(c.ctx)
	resp.ErrorCode = codeOf(err) // beside the groups that can be read
	wanted := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, value) })
	}
	for _, g := range c.groups.list(c.ctx, stored) {
		if wanted(req.StatesFilter, g.GroupState) && wanted(req.TypesFilter, g.GroupType) {
			resp.Groups = append(resp.Groups, g)
		}
	}
	return resp
}

// unstored is the kind of a group that the store does not know, or not yet.
const unstored oncelog.GroupKind = 255

// list returns the stored groups as they are now, and those that are not stored yet.
func (c *coordinator) list(ctx context.Context, stored []oncelog.GroupInfo) (list []kmsg.ListGroupsResponseGroup) {
	names := map[string]oncelog.GroupKind{}
	c.mu.Lock()
	for name := range c.groups {
		names[name] = unstored
	}
	c.mu.Unlock()
	for _, info := range stored {
		names[info.Name] = info.Kind
	}
	for name, kind := range names {
		a := kmsg.NewListGroupsResponseGroup()
		a.Group, a.GroupState, a.GroupType = name, string(membership.Empty), "classic"
		switch kind {
		case oncelog.GroupShare, oncelog.GroupStreams: // only Kafka knows more of them
			a.GroupType = strings.ToLower(kind.String())
		case oncelog.GroupClassic, oncelog.GroupConsumer, unstored:
			d, err := c.describe(ctx, name)
			if err != nil || d.State == membership.Dead || d.State == membership.Empty && kind == unstored { // expired
				continue
			}
			if a.GroupState, a.ProtocolType = string(d.State), d.ProtocolType; d.Consumer {
				a.GroupType = "consumer"
			}
		}
		list = append(list, a)
	}
	slices.SortFunc(list, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	return list
}
