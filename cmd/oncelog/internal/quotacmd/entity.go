package quotacmd

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// Kafka's types of entities. Each is also the name of a flag.
const (
	typeUser     = "user"
	typeClientID = "client-id"
	typeIP       = "ip"
)

var entityTypes = []string{typeUser, typeClientID, typeIP}

// entity says to which clients a quota applies. It has a name for each of its types, and nil for a default.
type entity map[string]*string

// addEntityFlags adds the flags that entityOf reads.
func addEntityFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.String(typeUser, "", "the user of this `name`")
	f.String(typeClientID, "", "the clients with this `id`")
	f.String(typeIP, "", "the connections from this `address`")
	f.Bool("default-"+typeUser, false, "each user without a quota of its own")
	f.Bool("default-"+typeClientID, false, "each client id without a quota of its own")
	f.Bool("default-"+typeIP, false, "each address without a quota of its own")
}

// entityOf returns the entity that the flags name. It is empty if they name none.
func entityOf(cmd *cobra.Command) (entity, error) {
	e := entity{}
	for _, kind := range entityTypes {
		named, isDefault := cmd.Flag(kind), cmd.Flag("default-"+kind).Value.String() == "true"
		switch name := named.Value.String(); {
		case named.Changed && isDefault:
			return nil, fmt.Errorf("--%s and --default-%[1]s exclude each other", kind)
		case named.Changed && name == "": // as with a variable that is not set
			return nil, fmt.Errorf("--%s is empty: give a name, or use --default-%[1]s", kind)
		case named.Changed:
			e[kind] = &name
		case isDefault:
			e[kind] = nil
		}
	}
	if e.has(typeIP) && len(e) > 1 {
		return nil, errors.New("a quota applies either to an IP address, or to a user and a client id")
	}
	return e, nil
}

func (e entity) has(kind string) bool {
	_, found := e[kind]
	return found
}

// checkNames returns an error for a name that a broker may store, but that is almost certainly a mistake.
func (e entity) checkNames() error {
	if user := e[typeUser]; user != nil {
		if name, prefixed := strings.CutPrefix(*user, "User:"); prefixed {
			return fmt.Errorf("--user %q: quotas name a user without \"User:\", so write --user %q", *user, name)
		}
		if *user == "*" || *user == defaultText {
			return fmt.Errorf("--user %q is not a wildcard: use --default-user", *user)
		}
	}
	if ip := e[typeIP]; ip != nil {
		if _, err := netip.ParseAddr(*ip); err != nil {
			return fmt.Errorf("--ip %q: want one address without a port, such as 192.0.2.7, or use --default-ip", *ip)
		}
	}
	return nil
}

// includes reports whether e has all the types of part, with the same names.
func (e entity) includes(part entity) bool {
	for kind, name := range part {
		if !e.has(kind) || !sameName(kind, e[kind], name) {
			return false
		}
	}
	return true
}

// sameName compares two names. An IPv6 address has several spellings.
func sameName(kind string, a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	if kind == typeIP {
		x, errX := netip.ParseAddr(*a)
		y, errY := netip.ParseAddr(*b)
		if errX == nil && errY == nil {
			return x.Unmap() == y.Unmap()
		}
	}
	return *a == *b
}

// compare orders entities as quotas take precedence: a name comes before the default, and the default
// comes before an entity without the type.
func (e entity) compare(other entity) int {
	rank := func(e entity, kind string) (int, string) {
		switch {
		case !e.has(kind):
			return 2, ""
		case e[kind] == nil:
			return 1, ""
		}
		return 0, *e[kind]
	}
	for _, kind := range entityTypes {
		a, nameA := rank(e, kind)
		b, nameB := rank(other, kind)
		if order := cmp.Or(cmp.Compare(a, b), strings.Compare(nameA, nameB)); order != 0 {
			return order
		}
	}
	return 0
}

// String returns the entity for messages.
func (e entity) String() string {
	var parts []string
	for i, words := range []string{"user", "client id", "IP address"} {
		if name, found := e[entityTypes[i]]; name != nil {
			parts = append(parts, fmt.Sprintf("%s %q", words, *name))
		} else if found {
			parts = append(parts, "the default "+words)
		}
	}
	return strings.Join(parts, " with ")
}

// What a table shows instead of a name.
const (
	defaultText = "<default>"
	absentText  = "-"
)

// show adds the entity to a row. A table quotes each name that could be mistaken for something else.
func (e entity) show(o *ui.Output) {
	for _, kind := range entityTypes {
		field, name := strings.ReplaceAll(kind, "-", "_"), e[kind]
		switch {
		case o.JSON:
			if name != nil {
				o.String(field, *name)
			} else {
				o.Text(field, nil)
			}
			o.Bool("default_"+field, name == nil && e.has(kind))
		case !e.has(kind):
			o.Cell(field, absentText, false)
		case name == nil:
			o.Cell(field, defaultText, false)
		case slices.Contains([]string{defaultText, absentText}, *name) || strings.ContainsAny(*name, ` "`):
			o.Cell(field, strconv.Quote(*name), false)
		default:
			o.String(field, *name)
		}
	}
}
