package settings

import (
	"regexp"
	"strings"
)

// jaasOption is an option of a login module, such as user_alice="secret".
var jaasOption = regexp.MustCompile(`([^\s=]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s;"]+))`)

// JAASOptions returns the options whose names have a prefix, by the rest of the name.
func JAASOptions(text, prefix string) map[string]string {
	options := map[string]string{}
	for _, found := range jaasOption.FindAllStringSubmatch(text, -1) {
		if name, ok := strings.CutPrefix(found[1], prefix); ok && name != "" {
			options[name] = regexp.MustCompile(`\\(.)`).ReplaceAllString(found[2], "$1") + found[3]
		}
	}
	return options
}
