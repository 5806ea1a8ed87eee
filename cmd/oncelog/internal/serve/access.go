package serve

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// authorizers are Kafka's own classes for ACLs, of today and of earlier releases.
var authorizers = []string{"org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"}

func (s *serving) setAuthorizer(v settings.Value) {
	s.options.Access.Enforce = true
	if !slices.Contains(authorizers, v.Text) && v.Text != "StandardAuthorizer" {
		v.Want(authorizers[0] + ": other authorizers are not supported")
	}
}

func (s *serving) setSuperUsers(v settings.Value) {
	v.WarnOfEscapes()
	s.options.Access.SuperUsers = v.List(";")
	for _, user := range s.options.Access.SuperUsers {
		if !strings.Contains(user, ":") {
			v.WantPart(user, "users such as User:admin, with ; between them")
		} else if strings.Count(user, "User:") > 1 {
			v.Warn("has a user with User: in its name: list users with ; between them")
		}
	}
}

// userPrefix begins the properties with the passwords of users of all listeners.
const userPrefix = "oncelog.user."

// unexpanded matches a password that a shell or a template was meant to replace.
var unexpanded = regexp.MustCompile(`^\$\{[^}]*\}$`)

const unexpandedProblem = "has a password of the form ${…}, which nothing has replaced: use ${env:NAME} with config.providers"

// setUsers reads the users of all listeners. It follows setListeners.
func (s *serving) setUsers(p *settings.Properties) {
	asked := slices.ContainsFunc(s.options.Listeners, func(l broker.Listener) bool { return len(passwordMechanisms(&l)) > 0 })
	for _, name := range p.Names() {
		user, found := strings.CutPrefix(name, userPrefix)
		if !found {
			continue
		}
		switch v := p.Get(name); {
		case user == "" || v.Text == "":
			v.Refuse("needs the name of a user and a password")
		case unexpanded.MatchString(v.Text):
			v.Refuse(unexpandedProblem)
		default:
			s.options.Users[user] = v.Text
		}
	}
	s.addListedUsers(p.Get("client.users"), p.Get("client.passwords"))
	if len(s.options.Users) > 0 && !asked {
		p.Warn("no listener asks for the passwords of the configured users: use SASL_SSL:// or SASL_PLAINTEXT:// in listeners")
	}
}

// addListedUsers adds the users of two lists, as Bitnami's image has them in KAFKA_CLIENT_USERS and
// KAFKA_CLIENT_PASSWORDS.
func (s *serving) addListedUsers(users, passwords settings.Value) {
	split := func(v settings.Value) []string {
		return strings.FieldsFunc(v.Text, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
	}
	names, list := split(users), split(passwords)
	if len(names) != len(list) {
		passwords.Refuse("has %d passwords, and %s has %d users: want one for each, with commas between them", len(list), users.Title(), len(names))
		return
	}
	for i, name := range names {
		if unexpanded.MatchString(list[i]) {
			passwords.Refuse(unexpandedProblem)
		}
		s.options.Users[name] = cmp.Or(s.options.Users[name], list[i])
	}
}

// setLimitsOfHosts reads a list such as "10.0.0.1:100,log2.example:5".
func (s *serving) setLimitsOfHosts(v settings.Value) {
	s.options.ConnectionsOfHosts = map[netip.Prefix]int{}
	for _, part := range v.List(",") {
		host, number, _ := strings.CutLast(part, ":")
		most, err := strconv.Atoi(strings.TrimSpace(number))
		if host == "" || err != nil || most < 0 {
			v.WantPart(part, "host:number")
			continue
		}
		list, err := addressesOf(strings.Trim(host, "[] \t"))
		if err != nil {
			v.WantPart(part, "an IP address or a name that can be resolved")
		}
		for _, ip := range list {
			ip = ip.Unmap()
			s.options.ConnectionsOfHosts[netip.PrefixFrom(ip, ip.BitLen())] = most
		}
	}
}

// lookupMax is how long the start waits for the addresses of a name.
const lookupMax = 10 * time.Second

func addressesOf(host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupMax)
	defer cancel()
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// setLimitOfHost follows setLimitsOfHosts. With 0 only the hosts of that list are served.
func (s *serving) setLimitOfHost(v settings.Value) {
	o := &s.options
	most, ok := v.Number(0)
	switch {
	case !ok:
	case most > 0:
		o.ConnectionsOfHostMax = int(min(most, math.MaxInt32))
	case o.ConnectionsOfHosts == nil:
		v.Refuse("is 0, so that no client is served: list hosts in max.connections.per.ip.overrides")
	default:
		o.ConnectionsOfHosts[netip.PrefixFrom(netip.IPv4Unspecified(), 0)] = 0
		o.ConnectionsOfHosts[netip.PrefixFrom(netip.IPv6Unspecified(), 0)] = 0
	}
}
