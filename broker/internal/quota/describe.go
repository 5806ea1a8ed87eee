package quota

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// filter has the components of DescribeClientQuotas by their type; nil: the request has none.
type filter [len(typeNames)]*kmsg.DescribeClientQuotasRequestComponent

// Describe returns the quotas that a request selects, or an error for a filter that Kafka refuses.
func (t *Table) Describe(req *kmsg.DescribeClientQuotasRequest) ([]Setting, error) {
	var f filter
	for k, c := range req.Components {
		i := slices.Index(typeNames[:], c.EntityType)
		switch {
		case c.EntityType == "" || i >= 0 && f[i] != nil:
			return nil, invalid("a type of entity is empty, or is in the filter twice")
		case i < 0:
			return nil, refusal.New(errorcode.UnsupportedVersion, "the types of entities are user, client-id and ip")
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return nil, invalid("there is no such type of match")
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return nil, invalid("an exact match needs a name, and the others have none")
		}
		f[i] = &req.Components[k]
	}
	if f[ip] != nil && len(req.Components) > 1 {
		return nil, invalid("a filter for ip cannot have other types of entities")
	}
	return t.settings(func(e entity) bool { return f.selects(e, req.Strict) }), nil
}

// selects reports whether an entity matches all components. If strict is set, it must have no other types.
func (f filter) selects(e entity, strict bool) bool {
	for i, c := range f {
		var matches bool
		switch {
		case c == nil:
			matches = !strict || e[i].is == absent
		case c.MatchType == kmsg.QuotasMatchTypeExact:
			matches = e[i] == part{named, *c.Match}
		case c.MatchType == kmsg.QuotasMatchTypeDefault:
			matches = e[i].is == byDefault
		default:
			matches = e[i].is != absent
		}
		if !matches {
			return false
		}
	}
	return true
}
