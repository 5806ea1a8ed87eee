package serve

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// setListeners reads where clients connect, and with which protection.
func (s *serving) setListeners(p *settings.Properties, line *commandLine) {
	r := newEndpointReader(p)
	advertised := r.read(p.Get("advertised.listeners"))
	from := p.Get("listeners")
	list := r.read(from)
	if from.Source == settings.Absent {
		p.Set("listeners", line.defaultListen, settings.FromDefault, "--default-listen")
	}
	switch standard := p.Get("listeners"); {
	case from.Source != settings.Absent:
	case slices.ContainsFunc(advertised, func(e endpoint) bool { return e.name != plaintext }):
		host, _, _ := splitAddress(standard.Text)
		from, list = advertised[0].from, listeningFor(advertised, host)
	default:
		from, list = standard, r.read(standard)
		if len(advertised) == 1 && len(line.listen) == 0 {
			checkDefaultPort(advertised[0], standard.Text)
		}
	}
	if given := strings.Join(line.listen, ","); given != "" {
		p.Set("listeners", given, settings.FromFlag, "--listen")
		from = p.Get("listeners")
		replaced := list
		list = r.read(from)
		checkReplacing(p, list, replaced)
	}
	if len(list) == 0 {
		from.Refuse("has no listener for clients")
	}
	for _, a := range advertised {
		checkAdvertised(a)
		if a.named && from.Source != settings.FromFlag && !slices.ContainsFunc(list, func(e endpoint) bool { return e.name == a.name }) {
			checkUnserved(a, list)
		}
	}
	s.controllers, s.listenSource = r.controllers, from.Source
	for _, e := range list {
		r.check(e)
		l := s.listener(scope{p, e})
		if !e.named && len(list) == 1 { // The broker takes a name as proof that the protocol is chosen.
			l.Name = ""
		}
		l.Advertise = advertisedFor(e, advertised, len(list) == 1)
		s.options.Listeners = append(s.options.Listeners, l)
	}
}

// checkDefaultPort warns of an advertised variable on whose port Kafka's images would listen.
func checkDefaultPort(a endpoint, address string) {
	_, port, _ := splitAddress(address)
	if _, other, ok := splitAddress(a.address); ok && other != port && a.from.Source == settings.FromVariable {
		a.from.Warn("has port %d, and the broker listens on %d: forward that port, or set KAFKA_LISTENERS", other, port)
	}
}

// checkUnserved reports an advertised endpoint whose name no listener has. It is a problem if it
// promises a protection that some listener lacks.
func checkUnserved(a endpoint, list []endpoint) {
	if a.protocol != "" && a.protocol != plaintext && slices.ContainsFunc(list, func(e endpoint) bool { return e.protocol != a.protocol }) {
		a.from.WantPart(a.name, "a name that listeners has too")
	} else if a.from.Showable() {
		a.from.Warn("has the name %s, and no listener has it", a.name)
	}
}

// advertisedFor returns the advertised address of an endpoint, or "". One without a name is for all.
func advertisedFor(e endpoint, advertised []endpoint, alone bool) (address string) {
	for _, a := range advertised {
		if a.named && a.name == e.name {
			return a.address
		}
		if !a.named || alone && len(advertised) == 1 && a.from.Source != settings.FromFile {
			address = a.address
		}
	}
	return address
}

// listener returns the listener for an endpoint.
func (s *serving) listener(of scope) broker.Listener {
	l := broker.Listener{Name: folded(of.name), Address: of.address}
	number(1, &l.ConnectionsMax)(of.own("max.connections"))
	protection := of.protection()
	if protection&encrypted != 0 {
		checkClientAuth(of)
		l.TLS, l.UserOf = s.tlsConfig(of), principalMapping(of.get("ssl.principal.mapping.rules"))
	}
	if protection&password != 0 {
		l.SASL = mechanisms(of.get("sasl.enabled.mechanisms"))
		if slices.Contains(l.SASL, broker.MechanismPlain) {
			l.Users = plainUsers(of)
		}
		s.addSharedUsers(of, &l)
		l.LoginMax = loginMax(of, passwordMechanisms(&l)) // one password works with all of them
		if slices.Contains(l.SASL, broker.MechanismOAuthBearer) {
			l.OAuth = tokenOptions(of)
		}
	}
	return l
}

// loginMax returns the shortest time after which a client of one of the mechanisms has to log in
// again, or 0.
func loginMax(of scope, mechanisms []string) (shortest time.Duration) {
	const name = "connections.max.reauth.ms"
	for _, m := range mechanisms {
		v := of.own(m + "." + name)
		if v.Source == settings.Absent {
			v = of.get(name)
		}
		var d time.Duration
		if n, ok := v.Number(math.MinInt64); ok && n > 0 {
			duration(1, time.Millisecond, &d)(v)
		}
		if d > 0 && (shortest == 0 || d < shortest) {
			shortest = d
		}
	}
	return shortest
}

// listenerPrefix begins the properties of one listener.
const listenerPrefix = "listener.name."

// scope reads the properties of one listener.
type scope struct {
	all *settings.Properties
	endpoint
}

// folded returns a name in lower case, with dots for dashes and underscores. Names of listeners and
// mechanisms have them, and the name of a variable easily loses them.
func folded(name string) string { return strings.ToLower(folder.Replace(name)) }

var folder = strings.NewReplacer("_", ".", "-", ".")

// own returns a property that is set for this listener only. Of several spellings a variable
// overrides the file.
func (s scope) own(name string) settings.Value {
	want := folded(listenerPrefix + s.name + "." + name)
	found := s.all.Get(listenerPrefix + strings.ToLower(s.name+"."+name))
	for _, other := range s.all.Names() {
		if folded(other) == want {
			if v := s.all.Get(other); v.Source > found.Source {
				found = v
			}
		}
	}
	return found
}

// get returns the property of this listener, or else that of all.
func (s scope) get(name string) settings.Value {
	if own := s.own(name); own.Text != "" {
		return own
	}
	return s.all.Get(name)
}

// protection is a set of what a listener demands of clients.
type protection int

const (
	encrypted protection = 1 << iota
	password
	certificate
)

func (s scope) protection() (p protection) {
	if strings.HasPrefix(s.protocol, "SASL_") {
		p |= password
	}
	if strings.HasSuffix(s.protocol, "SSL") {
		if p |= encrypted; strings.EqualFold(s.get("ssl.client.auth").Text, "required") {
			p |= certificate
		}
	}
	return p
}

// checkReplacing refuses the endpoints of a flag that protect less than those that they replace. An
// endpoint is compared with those that the flag drops, and must be as protected as one at least.
func checkReplacing(p *settings.Properties, list, replaced []endpoint) {
	for _, e := range list {
		stronger := slices.DeleteFunc(slices.Clone(replaced), func(old endpoint) bool {
			return scope{p, old}.protection()&^scope{p, e}.protection() == 0
		})
		for _, old := range stronger {
			kept := slices.ContainsFunc(list, func(other endpoint) bool { return other.name == old.name })
			if !kept || len(stronger) == len(replaced) {
				p.Refuse("--listen %s would replace the listener %s of %s, which is %s, by one with less protection: remove the flag, or write %s://%s",
					e.address, old.name, old.from.Origin, old.protocol, old.name, e.address)
				break
			}
		}
	}
}
