package serve

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// private are the properties that are hidden although their type is not password. They name users,
// hold PEM text into which a private key may have been pasted, or are URLs that may have a password.
var private = []string{
	"client.users", "super.users", "ssl.principal.mapping.rules",
	"ssl.keystore.certificate.chain", "ssl.truststore.certificates", keysProperty,
}

// withAssignments are the properties whose values contain "=". In any other value, "=" suggests that
// a backslash has joined the next line, which may hold a secret.
var withAssignments = []string{"oncelog.cluster", "oncelog.topics"}

// redact returns the given properties and their origins as text for a bug report. It shows only values
// that are known to hold no secret, and does not replace placeholders.
func redact(p *settings.Properties) string {
	var known []Description
	for _, section := range Sections() {
		known = append(known, section.Properties...)
	}
	var text strings.Builder
	for _, v := range p.All() {
		at := slices.IndexFunc(known, func(d Description) bool {
			return property{name: strings.TrimSuffix(d.Name, "NAME")}.matches(v.Name)
		})
		switch {
		case at < 0: // even its name may be a piece of a secret
			fmt.Fprintf(&text, "# %s: a property without effect\n", v.Origin)
		case strings.HasSuffix(known[at].Name, "NAME"): // the name and the origin contain a user's name
			fmt.Fprintf(&text, "%s=[hidden]\n", known[at].Name)
		case isPublic(v, &known[at]):
			fmt.Fprintf(&text, "# %s\n%s=%s\n", v.Origin, v.Name, v.Text)
		default:
			fmt.Fprintf(&text, "# %s\n%s=[hidden]\n", v.Origin, v.Name)
		}
	}
	return text.String()
}

func isPublic(v settings.Value, d *Description) bool {
	return d.Type != "password" && !slices.Contains(private, d.Name) && !strings.Contains(v.Text, "-----BEGIN") &&
		(v.Showable() || slices.Contains(withAssignments, d.Name))
}
