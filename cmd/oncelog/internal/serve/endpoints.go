package serve

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// plaintext is the protocol without protection, and the name of an endpoint without one.
const plaintext = "PLAINTEXT"

var protocols = []string{plaintext, "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// endpoint is an element of Kafka's listeners, such as SASL_SSL://log1.example:9093.
type endpoint struct {
	name     string // in upper case
	named    bool   // the text has the name
	address  string
	protocol string // "" after a problem
	from     settings.Value
}

// endpointReader reads the lists of endpoints for clients.
type endpointReader struct {
	protocols   map[string]string // by name
	controllers []string          // names of endpoints that are left out: there is no controller of its own
}

func newEndpointReader(p *settings.Properties) *endpointReader {
	r := &endpointReader{protocols: map[string]string{}}
	for _, name := range p.Get("controller.listener.names").List(",") {
		r.controllers = append(r.controllers, strings.ToUpper(name))
	}
	v := p.Get("listener.security.protocol.map")
	for _, pair := range v.List(",") {
		name, protocol, found := strings.Cut(pair, ":")
		if name = strings.ToUpper(strings.TrimSpace(name)); !found {
			v.WantPart(pair, "NAME:PROTOCOL")
			continue
		}
		protocol = v.ChoicePart(strings.TrimSpace(protocol), protocols...)
		if before, twice := r.protocols[name]; twice && before != protocol {
			v.WantPart(pair, "one protocol for each name")
		}
		r.protocols[name] = protocol
	}
	return r
}

// read returns the endpoints of a list. It does not check their addresses.
func (r *endpointReader) read(v settings.Value) (list []endpoint) {
	for _, text := range v.List(",") {
		e := endpoint{name: plaintext, address: text, from: v}
		if name, address, found := strings.Cut(text, "://"); found {
			e.name, e.named, e.address = strings.ToUpper(strings.TrimSpace(name)), true, strings.TrimSpace(address)
		}
		if slices.Contains(r.controllers, e.name) {
			continue
		}
		if e.named && slices.ContainsFunc(list, func(other endpoint) bool { return other.named && folded(other.name) == folded(e.name) }) {
			v.WantPart(text, "each name once")
		}
		protocol, mapped := r.protocols[e.name]
		if e.protocol = protocol; !mapped && slices.Contains(protocols, e.name) {
			e.protocol = e.name
		}
		list = append(list, e)
	}
	return list
}

// check records the problems of an endpoint to listen on.
func (r *endpointReader) check(e endpoint) {
	if _, _, ok := splitAddress(e.address); !ok {
		e.from.WantPart(e.address, "host:port or NAME://host:port")
	}
	if _, mapped := r.protocols[e.name]; !mapped && e.protocol == "" {
		e.from.WantPart(e.name, "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL, or a name in listener.security.protocol.map")
	}
}

// splitAddress returns the host and the port number of an address. The host may be empty.
func splitAddress(address string) (host string, port int, ok bool) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, false
	}
	number, err := strconv.ParseUint(text, 10, 16)
	return host, int(number), err == nil && !strings.ContainsAny(host, " \t\"'/")
}

// checkAdvertised records the problems of an advertised endpoint. It may lack the port.
func checkAdvertised(e endpoint) {
	host, port, err := net.SplitHostPort(e.address)
	if err != nil {
		host = e.address
	}
	if _, _, ok := splitAddress(e.address); port != "" && !ok || strings.ContainsAny(host, " \t\"'/") {
		e.from.WantPart(e.address, "host or host:port")
	} else if net.ParseIP(host).IsUnspecified() {
		e.from.WantPart(e.address, "an address that clients can reach")
	}
}

// listeningFor returns endpoints on a host for advertised ones, as Kafka's images make them.
func listeningFor(advertised []endpoint, host string) (list []endpoint) {
	for _, e := range advertised {
		if _, port, ok := splitAddress(e.address); ok {
			e.address = net.JoinHostPort(host, strconv.Itoa(port))
		}
		list = append(list, e)
	}
	return list
}
