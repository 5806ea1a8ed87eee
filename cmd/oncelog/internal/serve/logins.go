package serve

import (
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// mechanisms returns how clients can log in: all ways with a password, unless the property lists some.
func mechanisms(v settings.Value) (list []string) {
	all := []string{broker.MechanismSCRAM512, broker.MechanismSCRAM256, broker.MechanismPlain}
	for _, name := range v.List(",") {
		if m := v.ChoicePart(name, append(all, broker.MechanismOAuthBearer)...); m != "" && !slices.Contains(list, m) {
			list = append(list, m)
		}
	}
	if len(list) > 0 {
		return list
	}
	if v.Source != settings.Absent && len(v.List(",")) == 0 {
		v.Refuse("is empty: list PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER, or remove it")
	}
	return all
}

const (
	plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
	scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule"
)

// javaLogins is the property of the Java machine that names a file with JAAS text.
const javaLogins = "java.security.auth.login.config"

// plainUsers returns the users of a listener for the mechanism PLAIN, or nil if the configuration
// has no list for it. Kafka takes the property of the listener and the mechanism, or else the file of
// the Java machine.
func plainUsers(of scope) map[string]string {
	v := of.own("plain.sasl.jaas.config")
	if file := of.all.Java(javaLogins); v.Text == "" && file.Text != "" {
		return usersOfFile(file, of.name)
	}
	m, ok := v.Module()
	if !ok {
		return nil
	}
	if !isPlain(m) {
		v.Refuse(unknownModule)
	}
	return usersOf(v, m)
}

const unknownModule = "has a login module that is not supported, want " + plainModule

// addSharedUsers adds the users of a sasl.jaas.config that names no mechanism, for all mechanisms.
// Kafka ignores such a property, and so it counts only where Kafka would lack JAAS text.
func (s *serving) addSharedUsers(of scope, l *broker.Listener) {
	lacks := func(mechanism string) bool { return of.own(mechanism+".sasl.jaas.config").Text == "" }
	if l.Users != nil || of.all.Java(javaLogins).Text != "" || !slices.ContainsFunc(passwordMechanisms(l), lacks) {
		return
	}
	v := of.get("sasl.jaas.config")
	switch m, ok := v.Module(); {
	case !ok || m.Class == settings.OAuthModule:
	case !isPlain(m) && m.Class != scramModule:
		v.Refuse(unknownModule)
	case v.Name == "sasl.jaas.config":
		maps.Copy(s.options.Users, usersOf(v, m))
	default:
		if users := usersOf(v, m); isPlain(m) || len(users) > 0 {
			l.Users = users
		}
	}
}

func isPlain(m settings.Module) bool { return m.Class == plainModule || m.Class == "PlainLoginModule" }

// modulesOfFile returns the modules in the section of a listener, or else in that of all listeners.
func modulesOfFile(file settings.Value, listener string) []settings.Module {
	sections, err := settings.ReadJAAS(strings.TrimPrefix(strings.TrimPrefix(file.Text, "="), "file:"))
	if err != nil {
		file.Refuse("cannot be used: %v", err)
		return nil
	}
	own := strings.ToLower(listener) + ".KafkaServer"
	modules, found := sections[own]
	if !found {
		if modules, found = sections["KafkaServer"]; !found {
			file.Refuse("names a file without a section KafkaServer or %s", own)
		}
	}
	return modules
}

// usersOfFile returns the users of a listener in a file with JAAS text.
func usersOfFile(file settings.Value, listener string) map[string]string {
	users := map[string]string{}
	for _, m := range slices.Backward(modulesOfFile(file, listener)) { // the first module with a user counts
		if !isPlain(m) {
			continue
		}
		for name, password := range usersOf(file, m) {
			if users[name] = password; strings.Contains(password, "${") {
				file.Refuse("names a file with ${…} in a password: properties of the Java machine are not replaced")
			}
		}
	}
	return users
}

// usersOf returns the passwords in the options user_NAME of a module.
func usersOf(from settings.Value, m settings.Module) map[string]string {
	users := map[string]string{}
	for option, password := range m.Options {
		name, found := strings.CutPrefix(option, "user_")
		switch {
		case !found || name == "" || password == "": // no client can log in with an empty password
		case unexpanded.MatchString(password):
			from.Refuse(unexpandedProblem)
		default:
			users[name] = password
		}
	}
	return users
}
