package differential

import "slices"

var quotaMoves = family{alterQuotas, alterQuotas, describeQuotas}

// Types of quota entities, and the ways in which a filter matches their names.
const (
	ofUser, ofClient, ofAddress         = "user", "client-id", "ip"
	matchExact, matchDefault, matchName = 0, 1, 2
)

var (
	clientQuotas  = []any{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"}
	addressQuotas = []any{"connection_creation_rate"}

	// Values that slow no sequence down, because they are high or invalid. Texts are floating-point numbers.
	harmlessValues = []any{0, -1, "-0.5", "1000000000.5", "1000000000.0000002", 1<<31 - 1, 1 << 31, "9223372036854775808", "1e19", "1e300", "-Inf"}
	lowValues      = []any{1, 1000, "0.5", "1e-7"}
)

// entityTypes returns the types of an entity or a filter, and now and then an invalid combination.
func (g *gen) entityTypes() []string {
	valid := g.one([]string{ofUser}, []string{ofClient}, []string{ofUser, ofClient}, []string{ofClient, ofUser}, []string{ofAddress})
	return g.odd(valid, []string{}, []string{"other"}, []string{""}, []string{"users"}, []string{ofUser, ofUser}, []string{ofUser, "other"},
		[]string{ofUser, ofAddress}, []string{ofAddress, ofClient}, []string{ofUser, ofClient, ofAddress}).([]string)
}

// entityName returns a name that no connection of the run has. The addresses are reserved for
// documentation. None is a host name, which Kafka would look up.
func (g *gen) entityName(kind string) any {
	if kind == ofAddress {
		return g.odd(g.one("192.0.2.1", "192.0.2.1", "2001:db8::1"), "2001:db8:0:0:0:0:0:1", "2001:db8::1::2", "")
	}
	return g.odd(g.one("$name", "$name", "$other"), "", "<default>", "$a b/%2F*", "CN=$name,O=Ü")
}

// describeQuotas describes the quotas that a filter selects.
func describeQuotas(g *gen) {
	components := []any{}
	if g.percent(80) {
		for _, kind := range g.entityTypes() {
			c := object{"EntityType": kind, "MatchType": g.odd(g.one(matchExact, matchDefault, matchName), 3, -1)}
			if (c["MatchType"] == matchExact) != g.percent(7) {
				c["Match"] = g.entityName(kind)
			}
			components = append(components, c)
		}
	}
	g.ask("DescribeClientQuotas", object{"Components": components, "Strict": g.percent(35)})
}

// alterQuotas sets and removes quotas, and then describes all of them.
func alterQuotas(g *gen) {
	g.ask("AlterClientQuotas", object{"Entries": g.list(func() any { return g.quotaChange() }), "ValidateOnly": g.percent(15)})
	g.administrator().ask("DescribeClientQuotas", object{"Components": []any{}})
}

// quotaChange returns an entry of AlterClientQuotas. A default applies to the run's own connections,
// so only an entity with names gets low values.
func (g *gen) quotaChange() object {
	entity, keys, odd := []any{}, clientQuotas, slices.Concat(harmlessValues, lowValues)
	for _, kind := range g.entityTypes() {
		part := object{"Type": kind, "Name": g.entityName(kind)}
		if g.percent(30) {
			part["Name"], odd = nil, harmlessValues
		}
		if entity = append(entity, part); kind == ofAddress {
			keys = addressQuotas
		}
	}
	change := func(key any) any {
		op := object{"Key": key, "Value": g.one(1_000_000_000, 2_000_000_000), "Remove": g.percent(25)}
		if g.percent(15) {
			op["Value"] = g.one(odd...)
		}
		return op
	}
	ops := distinct(g, func() any { return g.odd(g.one(keys...), "other", "", clientQuotas[0], addressQuotas[0]) }, change)
	if g.percent(4) { // probably a key that the list has already
		ops = append(ops, change(g.one(keys...)))
	}
	return object{"Entity": entity, "Ops": ops}
}
