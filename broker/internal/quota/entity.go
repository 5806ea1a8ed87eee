package quota

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Kind is what a quota limits.
type Kind uint8

// The kinds of quotas, with the units of their amounts. A quota is an amount per second.
const (
	Produce     Kind = iota // bytes of requests
	Fetch                   // bytes of responses
	RequestTime             // hundredths of a second, so that the quota is a percentage
	Mutations               // partitions that are created or deleted
	Connections             // new connections
	Kinds                   // their number
)

var kindNames = [Kinds]string{
	"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
	"connection_creation_rate",
}

// String returns Kafka's name of the quota.
func (k Kind) String() string { return kindNames[k] }

// kindOf returns the kind that has one of Kafka's names.
func kindOf(name string) (kind Kind, known bool) {
	i := slices.Index(kindNames[:], name)
	return Kind(i), i >= 0
}

// The types of the parts of an entity, as indexes.
const (
	user = iota
	clientID
	ip
)

var typeNames = [...]string{user: "user", clientID: "client-id", ip: "ip"}

// presence says how an entity has one type.
type presence uint8

const (
	absent    presence = iota
	byDefault          // it stands for each name that has no quota of its own
	named
)

// part is one type of an entity.
type part struct {
	is   presence
	name string // "" unless it is named
}

// entity is what quotas are set for: a user, a client id, both, or an IP address.
type entity [len(typeNames)]part

// Names is an entity as requests have it: names by their type, and nil for the default.
type Names map[string]*string

// String returns a text such as "default client-id and user hr".
func (n Names) String() string {
	var list []string
	for _, kind := range n.Types() {
		if n[kind] == nil {
			list = append(list, "default "+kind)
		} else {
			list = append(list, kind+" "+*n[kind])
		}
	}
	return strings.Join(list, " and ")
}

// Types returns the types of the entity, sorted.
func (n Names) Types() []string { return slices.Sorted(maps.Keys(n)) }

// identity returns a text that is the same only for equal entities, valid or not.
func (n Names) identity() string {
	var text []byte
	for _, kind := range n.Types() {
		if text = strconv.AppendQuote(text, kind); n[kind] != nil {
			text = strconv.AppendQuote(append(text, '='), *n[kind])
		}
	}
	return string(text)
}

func invalid(format string, args ...any) error {
	return refusal.New(errorcode.InvalidRequest, fmt.Sprintf(format, args...))
}

// parse returns the entity, or why it cannot have quotas.
func (n Names) parse() (e entity, err error) {
	for kind, name := range n {
		i := slices.Index(typeNames[:], kind)
		switch {
		case i < 0:
			return e, invalid("there is no entity type %.100q: use user, client-id or ip", kind)
		case name == nil:
			e[i].is = byDefault
		case *name == "" || len(*name) > math.MaxInt16 || !utf8.ValidString(*name):
			return e, invalid("the name of the %s is empty, too long or not UTF-8", kind)
		default:
			e[i] = part{named, *name}
		}
	}
	switch {
	case len(n) == 0:
		return e, invalid("the entity is empty: name a user, a client-id or an ip")
	case e[ip].is != absent && len(n) > 1:
		return e, invalid("an ip cannot be combined with a user or a client-id")
	case e[ip].is == named && !parseAddress(e[ip].name).IsValid():
		return e, invalid("%.100q is not an IP address, and host names are not resolved", e[ip].name)
	}
	return e, nil
}

func (e entity) names() Names {
	n := Names{}
	for i, p := range e {
		switch p.is {
		case byDefault:
			n[typeNames[i]] = nil
		case named:
			n[typeNames[i]] = &p.name
		}
	}
	return n
}

func (e entity) compare(other entity) int {
	return slices.CompareFunc(e[:], other[:], func(a, b part) int {
		return cmp.Or(cmp.Compare(b.is, a.is), strings.Compare(a.name, b.name))
	})
}

// check returns the kind of a quota, or why the entity cannot have it with this value.
func (e entity) check(name string, value float64) (Kind, error) {
	kind, known := kindOf(name)
	whole := kind == Produce || kind == Fetch || kind == Connections
	switch {
	case e[ip].is != absent && kind != Connections:
		return 0, invalid("an ip has no quota %.100q: use %s", name, Connections)
	case e[ip].is == absent && (!known || kind == Connections):
		return 0, invalid("users and client ids have no quota %.100q: use one of %s", name,
			strings.Join(kindNames[:Connections], ", "))
	case !(value > 0) || math.IsInf(value, 0):
		return 0, invalid("%s is %v, and must be a number above 0: delete the quota for no limit", kind, value)
	case whole && value > math.MaxInt64 || kind == Connections && value > math.MaxInt32:
		return 0, invalid("%s is %v, which is too large", kind, value)
	case whole && math.Mod(value, 1) > 1e-6:
		return 0, invalid("%s is %v, and must be a whole number", kind, value)
	}
	return kind, nil
}

// parseAddress returns the same value for all spellings of an IP address, and the zero value for other texts.
func parseAddress(text string) netip.Addr {
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	address, _ := netip.ParseAddr(text) // it is the zero value after an error
	return address.Unmap().WithZone("")
}
