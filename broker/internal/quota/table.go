package quota

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Table has the quotas that are set. It is never modified. A nil Table has none, and only its methods Settings,
// Alter, Add and Describe may be called.
type Table struct {
	limits    map[entity]limits
	levels    [Kinds][]level         // that have a quota of the kind, in the order of precedence
	addresses map[netip.Addr]float64 // the limits of named addresses
}

// limits has the quotas of an entity; 0: none.
type limits [Kinds]float64

// level says how the entities of one rank have a user and a client id.
type level struct{ user, clientID presence }

// precedence is Kafka's order. The first level that has a quota of a kind for a client applies.
var precedence = []level{
	{named, named}, {named, byDefault}, {named, absent},
	{byDefault, named}, {byDefault, byDefault}, {byDefault, absent},
	{absent, named}, {absent, byDefault},
}

// newTable returns a table that owns the map, or nil if that is empty.
func newTable(all map[entity]limits) *Table {
	if len(all) == 0 {
		return nil
	}
	t, used := &Table{limits: all, addresses: map[netip.Addr]float64{}}, map[level][Kinds]bool{}
	for e, values := range all {
		l := level{e[user].is, e[clientID].is}
		kinds := used[l]
		for kind, limit := range values {
			kinds[kind] = kinds[kind] || limit > 0
		}
		used[l] = kinds
		if e[ip].is == named { // of several spellings, the lowest limit applies
			address := parseAddress(e[ip].name)
			if other, found := t.addresses[address]; !found || values[Connections] < other {
				t.addresses[address] = values[Connections]
			}
		}
	}
	for _, l := range precedence {
		for kind, has := range used[l] {
			if has {
				t.levels[kind] = append(t.levels[kind], l)
			}
		}
	}
	return t
}

func (t *Table) all() map[entity]limits {
	if t == nil {
		return nil
	}
	return t.limits
}

// Setting is an entity with its quotas by Kafka's names. Its JSON is stored.
type Setting struct {
	Entity Names              `json:"entity"`
	Values map[string]float64 `json:"values"`
}

// Settings returns all quotas, in a fixed order.
func (t *Table) Settings() []Setting { return t.settings(func(entity) bool { return true }) }

func (t *Table) settings(selects func(entity) bool) (list []Setting) {
	selected := slices.DeleteFunc(slices.Collect(maps.Keys(t.all())), func(e entity) bool { return !selects(e) })
	slices.SortFunc(selected, entity.compare)
	for _, e := range selected {
		s := Setting{e.names(), map[string]float64{}}
		for kind, limit := range t.limits[e] {
			if limit > 0 {
				s.Values[kindNames[kind]] = limit
			}
		}
		list = append(list, s)
	}
	return list
}

// Client is the sender of a request.
type Client struct {
	User string // without "User:"
	ID   string
}

// Key identifies the clients that share a quota. A name is "" if the quota does not depend on it.
type Key struct {
	Kind               Kind
	User, ClientID, IP string
	Others             bool // it stands for the names that a Meter has no room for
}

// Budget is a quota with the clients that share it.
type Budget struct {
	Key
	Limit float64 // an amount per second
	// ThrottleMax shortens the throttle times of this request, unless it is 0. The debt stays.
	ThrottleMax time.Duration

	user      string // who has sent the request
	byDefault bool   // a name in the key is not in the table, so clients can invent more
}

// Of returns the quota of a kind that applies to a client. Unlike in Kafka, a client without an id does not
// escape the quota of the default client id.
func (t *Table) Of(kind Kind, c Client) (b Budget, limited bool) {
	for _, l := range t.levels[kind] {
		limit := t.limits[entity{user: l.user.with(c.User), clientID: l.clientID.with(c.ID)}][kind]
		if limit == 0 {
			continue
		}
		b = Budget{Kind: kind, Limit: limit, user: shorten(c.User)}
		if l.user != absent {
			b.User = b.user
		}
		if l.clientID != absent {
			b.ClientID = shorten(c.ID)
		}
		b.byDefault = l.user == byDefault || l.clientID == byDefault
		return b, true
	}
	return b, false
}

// with returns the part that matches a name.
func (p presence) with(name string) part {
	if p != named {
		name = ""
	}
	return part{p, name}
}

// OfAddress returns the quota for the new connections from an IP address. Other texts have none.
func (t *Table) OfAddress(text string) (b Budget, limited bool) {
	address := parseAddress(text)
	limit, own := t.addresses[address]
	if !own {
		limit = t.limits[entity{ip: {is: byDefault}}][Connections]
	}
	if limit == 0 || !address.IsValid() {
		return b, false
	}
	return Budget{Kind: Connections, IP: address.String(), Limit: limit, byDefault: !own}, true
}

// nameBytesMax limits a name in a Key, without the hash that replaces its end.
const nameBytesMax = 200

// shorten returns a valid text of bounded length that is the same only for equal names.
func shorten(name string) string {
	if len(name) <= nameBytesMax && utf8.ValidString(name) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s…%x", strings.ToValidUTF8(name[:min(len(name), nameBytesMax)], "?"), sum[:12])
}
