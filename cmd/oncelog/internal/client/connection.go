package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/profile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// choice is what the flags, the variables or the selected profile say about the connection.
type choice struct {
	servers, config, profile setting
}

// setting is a value with the flag or variable that it comes from.
type setting struct{ text, origin string }

func (c choice) isEmpty() bool { return c.servers.text+c.config.text+c.profile.text == "" }

const selectedOrigin = "the selected profile"

// defaultChoices returns the choices that apply after the flags, in their order of precedence. The
// error concerns only the selected profile.
func defaultChoices() ([]choice, error) {
	variable := func(name string) setting { return setting{os.Getenv(name), name} }
	choices := []choice{{
		variable(settings.ServerVariable), variable(settings.ClientConfigVariable), variable(settings.ProfileVariable),
	}}
	store, err := profile.Locate()
	if err != nil {
		return choices, nil // a user without a home directory has no profiles
	}
	name, err := store.Selected()
	return append(choices, choice{profile: setting{name, selectedOrigin}}), err
}

// connection has the brokers of a client, and the properties with which it authenticates to them.
//
// The first choice that names brokers ends the search. The credentials of a later choice are therefore
// never sent to the brokers of an earlier one.
type connection struct {
	servers          []string
	serversOrigin    string
	properties       *settings.Properties // nil: no TLS and no password
	propertiesOrigin string
	user             string // in words, for messages
	warnings         []string
}

var errNoBroker = errors.New("name a broker, such as --server localhost:9092, or save one with 'oncelog profile save'")

// addDefaults completes a connection that has no brokers yet from the variables and the selected profile.
func (c *connection) addDefaults() error {
	choices, unreadable := defaultChoices()
	for _, next := range choices {
		if next.profile.origin == selectedOrigin && c.properties != nil {
			// The user did not name this cluster, so the password may belong to another one.
			return fmt.Errorf("%s has no bootstrap.servers: add --server or --profile", c.propertiesOrigin)
		}
		if err := c.add(next); err != nil || c.servers != nil {
			return err
		}
	}
	if unreadable != nil {
		return fmt.Errorf("read the selected profile: %w", unreadable)
	}
	return errNoBroker
}

// add takes from a choice what the connection still lacks.
func (c *connection) add(next choice) error {
	if next.servers.text != "" {
		c.servers, c.serversOrigin = addresses(settings.Value{Text: next.servers.text}), next.servers.origin
		if c.servers == nil {
			return fmt.Errorf("%s %q: want HOST:PORT", next.servers.origin, next.servers.text)
		}
	}
	if next.config.text != "" {
		p, err := settings.Read(next.config.text, os.Environ())
		if err == nil {
			err = c.addProperties(p, next.config.origin)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", next.config.origin, err)
		}
	}
	if next.profile.text == "" {
		return nil
	}
	if err := c.addProfile(next.profile.text); err != nil {
		return fmt.Errorf("%s: %w", next.profile.origin, err)
	}
	return nil
}

func (c *connection) addProperties(p *settings.Properties, origin string) error {
	if c.properties == nil {
		c.properties, c.propertiesOrigin = p, origin
	}
	if c.servers != nil {
		return nil
	}
	c.servers, c.serversOrigin = Servers(p), origin
	return p.Err()
}

// addProfile uses a profile, unless the connection already has brokers that the profile does not name.
func (c *connection) addProfile(name string) error {
	store, err := profile.Locate()
	if err != nil {
		return err
	}
	p, err := store.Load(name)
	if err != nil {
		return err
	}
	own := Servers(p)
	if own == nil {
		return errors.Join(fmt.Errorf("profile %q has no bootstrap.servers: save it again", name), p.Err())
	}
	if slices.ContainsFunc(c.servers, func(server string) bool { return !slices.Contains(own, server) }) {
		c.warnings = append(c.warnings, fmt.Sprintf("profile %q is not used: it is for %s, and %s names another broker",
			name, strings.Join(own, ","), c.serversOrigin))
		return nil
	}
	return c.addProperties(p, fmt.Sprintf("profile %q", name))
}

// options returns the TLS configuration and the options of a client, and adds the warnings about the properties.
func (c *connection) options() (*tls.Config, []kgo.Opt, error) {
	seeds := kgo.SeedBrokers(c.servers...)
	if c.properties == nil {
		return nil, []kgo.Opt{seeds}, nil
	}
	config, options := clientSecurity(c.properties)
	warnings, err := problems(c.properties)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", c.propertiesOrigin, err)
	}
	for _, warning := range warnings {
		c.warnings = append(c.warnings, c.propertiesOrigin+": "+warning)
	}
	return config, append(options, seeds), nil
}

// Servers returns the addresses in the property bootstrap.servers.
func Servers(p *settings.Properties) []string { return addresses(p.Get("bootstrap.servers")) }

// addresses splits a list of brokers. Like Kafka's clients, it ignores the name in the form of a listener.
func addresses(list settings.Value) []string {
	servers := list.List(",")
	for i, server := range servers {
		if _, address, found := strings.Cut(server, "://"); found {
			servers[i] = address
		}
	}
	return servers
}

// replacements are the flags to use in place of client properties that are ignored.
var replacements = map[string]string{
	"isolation.level": "--isolation", "group.id": "--group", "auto.offset.reset": "--from",
	"transactional.id": "--transactional-id", "request.timeout.ms": "--timeout",
}

// CheckSecurity checks the properties for TLS and SASL. Its warnings name the properties that have no effect.
func CheckSecurity(p *settings.Properties) (warnings []string, err error) {
	clientSecurity(p)
	return problems(p)
}

// problems returns what is wrong with properties that clientSecurity has read.
func problems(p *settings.Properties) (warnings []string, err error) {
	var ignored []string
	for _, v := range p.Unused() {
		switch {
		case v.Name == "bootstrap.servers" || strings.HasPrefix(v.Name, "config.providers"):
		case replacements[v.Name] != "":
			ignored = append(ignored, fmt.Sprintf("%s (use %s)", v.Name, replacements[v.Name]))
		default:
			ignored = append(ignored, v.Title())
		}
	}
	warnings = slices.Clone(p.Warnings())
	if ignored != nil {
		warnings = append(warnings, "ignored properties: "+strings.Join(ignored, ", "))
	}
	return warnings, p.Err()
}
