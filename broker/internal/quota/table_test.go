package quota

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/refusal"
)

type (
	entry = kmsg.AlterClientQuotasRequestEntry
	op    = kmsg.AlterClientQuotasRequestEntryOp
)

// entryOf returns an entry for an entity such as "user=hr,client-id". A type without a name is its default.
func entryOf(entity string, ops ...op) entry {
	e := entry{Ops: ops}
	for text := range strings.FieldsFuncSeq(entity, func(r rune) bool { return r == ',' }) {
		p := kmsg.AlterClientQuotasRequestEntryEntity{Type: text}
		if kind, name, found := strings.Cut(text, "="); found {
			p.Type, p.Name = kind, &name
		}
		e.Entity = append(e.Entity, p)
	}
	return e
}

func set(kind Kind, value float64) op { return op{Key: kind.String(), Value: value} }

func altered(t *testing.T, table *Table, entries ...entry) *Table {
	t.Helper()
	table, outcomes := table.Alter(entries)
	for _, o := range outcomes {
		if o.Err != nil {
			t.Fatalf("%v: %v", o.Entity, o.Err)
		}
	}
	return table
}

// TestTable_Precedence tries every combination of the eight levels that Kafka's documentation lists.
func TestTable_Precedence(t *testing.T) {
	levels := []struct{ entity, user, id string }{
		{"user=hr,client-id=app", "hr", "app"}, {"user=hr,client-id", "hr", "app"}, {"user=hr", "hr", ""},
		{"user,client-id=app", "hr", "app"}, {"user,client-id", "hr", "app"}, {"user", "hr", ""},
		{"client-id=app", "", "app"}, {"client-id", "", "app"},
	}
	for present := range 1 << len(levels) {
		// Neither the quotas of others nor another kind of quota hide anything.
		entries := []entry{entryOf("user=x,client-id=app", set(Produce, 99)), entryOf("client-id=x", set(Produce, 99))}
		first := -1
		for i, l := range slices.Backward(levels) {
			ops := []op{set(Fetch, 99)}
			if present>>i&1 == 1 {
				ops, first = append(ops, set(Produce, float64(i+1))), i
			}
			entries = append(entries, entryOf(l.entity, ops...))
		}
		b, limited := altered(t, nil, entries...).Of(Produce, Client{"hr", "app"})
		if limited != (first >= 0) ||
			limited && (b.Limit != float64(first+1) || b.Key != Key{User: levels[first].user, ClientID: levels[first].id}) {
			t.Errorf("levels %08b: got %+v, %v, want level %d", present, b, limited, first+1)
		}
	}
}

func TestTable_Names(t *testing.T) {
	table := altered(t, nil, entryOf("client-id", set(Produce, 1)))
	seen, long := map[Key]bool{}, strings.Repeat("é", 10_000)
	for _, id := range []string{"", "\xff", "\xfe", "?", long + "a", long + "b"} {
		b, limited := table.Of(Produce, Client{"hr", id})
		if !limited || seen[b.Key] || len(b.ClientID) > 250 || strings.ToValidUTF8(b.ClientID, "") != b.ClientID {
			t.Errorf("%.20q has the budget %+v, %v", id, b, limited)
		}
		seen[b.Key] = true
	}
}

func TestTable_Addresses(t *testing.T) {
	table := altered(t, nil, entryOf("ip", set(Connections, 9)), entryOf("ip=192.0.2.1", set(Connections, 1)),
		entryOf("ip=2001:db8::1", set(Connections, 3)), entryOf("ip=[2001:DB8:0::1]", set(Connections, 2)))
	for address, want := range map[string]float64{
		"192.0.2.1": 1, "::ffff:192.0.2.1": 1, "2001:db8::1%eth0": 2, "192.0.2.2": 9, "": 0,
	} {
		if b, limited := table.OfAddress(address); b.Limit != want || limited != (want > 0) {
			t.Errorf("%q has the limit %v, want %v", address, b.Limit, want)
		}
	}
}

// TestAlter_Validation has the rules of Kafka's controller.
func TestAlter_Validation(t *testing.T) {
	for _, e := range []entry{
		entryOf("user", set(Produce, math.MaxInt64), set(Fetch, 1.0000001), set(RequestTime, 0.5), set(Mutations, 0.1)),
		entryOf("ip=::1", set(Connections, math.MaxInt32)),
		entryOf("user=a", op{Key: "unknown", Remove: true}, op{Key: Connections.String(), Value: -1, Remove: true}),
		entryOf("user=,user=a", set(Produce, 1)),
	} {
		altered(t, nil, e)
	}
	valid := set(Fetch, 1)
	for _, e := range []entry{
		entryOf("", valid), entryOf("group=a", valid), entryOf("user=", valid), entryOf("user=\xff", valid),
		entryOf("ip,user"), entryOf("ip=host.invalid"), entryOf("ip", valid), entryOf("ip", op{Key: "unknown", Value: 1}),
		entryOf("ip", set(Connections, math.MaxInt32+1)), entryOf("ip", set(Connections, 1.5)),
		entryOf("user", valid, set(Connections, 1)), entryOf("user", valid, op{Key: "unknown", Value: 1}),
		entryOf("user", valid, valid), entryOf("user", valid, set(Produce, 0)), entryOf("user", valid, set(Produce, 1.5)),
		entryOf("user", valid, set(Produce, 1e19)), entryOf("user", valid, set(RequestTime, -1)),
		entryOf("user", valid, set(RequestTime, math.NaN())), entryOf("user", valid, set(Mutations, math.Inf(1))),
	} {
		table, outcomes := (*Table)(nil).Alter([]entry{e})
		if o := outcomes[0]; table != nil || refusal.CodeOf(o.Err) != 42 || o.Changes != nil {
			t.Errorf("%v with %v: got %+v and the quotas %v", o.Entity, e.Ops, o, table.Settings())
		}
	}
}

func stored(t *testing.T, table *Table) string {
	text, err := json.Marshal(table.Settings())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestAlter_Entries also fixes the stored form.
func TestAlter_Entries(t *testing.T) {
	before := altered(t, nil, entryOf("user=a", set(Produce, 1)), entryOf("user=b", set(Produce, 1)))
	unchanged := stored(t, before)
	after, outcomes := before.Alter([]entry{
		entryOf("user=a", op{Key: Produce.String(), Remove: true}),
		entryOf("user=b", set(Fetch, 2), set(Produce, -1)),
		entryOf("user=c,client-id", set(Fetch, 3)), entryOf("client-id,user=c", set(Fetch, 4)),
	})
	var codes []int16
	for _, o := range outcomes {
		codes = append(codes, refusal.CodeOf(o.Err))
	}
	const want = `[{"entity":{"user":"b"},"values":{"producer_byte_rate":1}},` +
		`{"entity":{"client-id":null,"user":"c"},"values":{"consumer_byte_rate":3}}]`
	if got := stored(t, after); got != want || !slices.Equal(codes, []int16{0, 42, 42}) || stored(t, before) != unchanged {
		t.Errorf("got %s with the codes %v", got, codes)
	}
	var list []Setting
	if err := json.Unmarshal([]byte(want), &list); err != nil {
		t.Fatal(err)
	}
	list = append(list, Setting{Names{"user": new("b")}, map[string]float64{"later": 1, Produce.String(): 5}})
	if loaded, refused := (*Table)(nil).Add(list); stored(t, loaded) != want || len(refused) != 1 {
		t.Errorf("loaded %s, refused %v", stored(t, loaded), refused)
	}
}

func TestDescribe(t *testing.T) {
	entries := []entry{entryOf("ip", set(Connections, 6))}
	for i, entity := range []string{"user=a", "user", "user=a,client-id=x", "user,client-id", "client-id=x"} {
		entries = append(entries, entryOf(entity, set(Produce, float64(i+1))))
	}
	table := altered(t, nil, entries...)
	type component = kmsg.DescribeClientQuotasRequestComponent
	exact := func(kind, name string) component { return component{EntityType: kind, Match: &name} }
	standard := func(kind string) component { return component{EntityType: kind, MatchType: 1} }
	every := func(kind string) component { return component{EntityType: kind, MatchType: 2} }
	for i, c := range []struct {
		filter        []component
		loose, strict []float64
		code          int16
	}{
		{nil, []float64{1, 2, 3, 4, 5, 6}, nil, 0},
		{[]component{exact("user", "a")}, []float64{1, 3}, []float64{1}, 0},
		{[]component{exact("user", "")}, nil, nil, 0},
		{[]component{standard("user")}, []float64{2, 4}, []float64{2}, 0},
		{[]component{every("user")}, []float64{1, 2, 3, 4}, []float64{1, 2}, 0},
		{[]component{every("user"), exact("client-id", "x")}, []float64{3}, []float64{3}, 0},
		{[]component{every("ip")}, []float64{6}, []float64{6}, 0},
		{[]component{every("ip"), every("user")}, nil, nil, 42},
		{[]component{every("user"), standard("user")}, nil, nil, 42},
		{[]component{{EntityType: "user"}}, nil, nil, 42},
		{[]component{{EntityType: "user", MatchType: 3}}, nil, nil, 42},
		{[]component{every("")}, nil, nil, 42},
		{[]component{every("group")}, nil, nil, 35},
	} {
		for strict, want := range map[bool][]float64{false: c.loose, true: c.strict} {
			list, err := table.Describe(&kmsg.DescribeClientQuotasRequest{Components: c.filter, Strict: strict})
			var got []float64
			for _, s := range list {
				got = append(got, s.Values[Produce.String()]+s.Values[Connections.String()])
			}
			if slices.Sort(got); !slices.Equal(got, want) || refusal.CodeOf(err) != c.code {
				t.Errorf("filter %d, strict %v: got %v, %v, want %v", i, strict, got, err, want)
			}
		}
	}
}
