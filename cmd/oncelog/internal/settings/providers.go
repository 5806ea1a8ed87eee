package settings

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// placeholder matches ${provider:key} and ${provider:path:key}.
var placeholder = regexp.MustCompile(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)

// providerPackage has the classes of Kafka's providers of configuration.
const providerPackage = "org.apache.kafka.common.config.provider."

// resolve replaces the placeholders of a value. Kafka leaves one that it cannot replace as it is, so
// that its text may become a password. Here that is a problem.
func (p *Properties) resolve(v Value) Value {
	failed := false
	v.Text = trim(placeholder.ReplaceAllStringFunc(v.Text, func(found string) string {
		parts := placeholder.FindStringSubmatch(found)
		replaced, err := p.provide(parts[1], parts[2], parts[3])
		if err != nil {
			v.Refuse("has a placeholder that cannot be replaced: %v", err)
			failed = true
		}
		v.provided = true
		return replaced
	}))
	if failed {
		v.Text, v.failed = "", true
	}
	return v
}

// provide returns the value of a key from a provider that config.providers lists.
func (p *Properties) provide(provider, path, key string) (string, error) {
	if !slices.Contains(p.literal("config.providers").List(","), provider) {
		return "", errors.New("config.providers does not list its provider") // the text may be a password after all
	}
	prefix := "config.providers." + provider
	class := p.literal(prefix + ".class")
	switch class.Text {
	case providerPackage + "EnvVarConfigProvider":
		return p.provideVariable(p.literal(prefix+".param.allowlist.pattern"), path, key)
	case providerPackage + "FileConfigProvider":
		if err := checkAllowed(p.literal(prefix+".param.allowed.paths"), path); err != nil {
			return "", err
		}
		return provideProperty(path, key)
	case providerPackage + "DirectoryConfigProvider":
		if err := checkAllowed(p.literal(prefix+".param.allowed.paths"), path); err != nil {
			return "", err
		}
		if key != filepath.Base(key) {
			return "", fmt.Errorf("%q is not the name of a file in %s", key, path)
		}
		content, err := ReadFile(filepath.Join(path, key))
		return string(textfile.Decode(content)), err
	}
	return "", fmt.Errorf("%s must be EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider of %s", class.Name, strings.TrimSuffix(providerPackage, "."))
}

func (p *Properties) provideVariable(allowed Value, path, name string) (string, error) {
	if path != "" {
		return "", errors.New("a variable has no path, and no default value")
	}
	if allowed.Source != Absent {
		pattern, err := regexp.Compile("^(?:" + allowed.Text + ")$")
		if err != nil {
			return "", fmt.Errorf("%s: %w", allowed, err)
		}
		if !pattern.MatchString(name) {
			return "", fmt.Errorf("%s does not allow the variable %q", allowed.Name, name)
		}
	}
	value, found := p.environment[name]
	if !found {
		return "", fmt.Errorf("the variable %q is not set", name)
	}
	return value, nil
}

func provideProperty(file, key string) (string, error) {
	list, err := readProperties(file)
	if err != nil {
		return "", err
	}
	for _, line := range slices.Backward(list) {
		if line.Key == key {
			return line.Value, nil
		}
	}
	return "", fmt.Errorf("%s has no property %q", file, key)
}

// checkAllowed returns an error for a path outside a list of paths, unless the list is empty.
func checkAllowed(allowed Value, path string) error {
	if path == "" {
		return errors.New("it has no path, want ${provider:path:key}")
	}
	inside := func(dir string) bool {
		relative, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(relative)
	}
	if list := allowed.List(","); len(list) > 0 && !slices.ContainsFunc(list, inside) {
		return fmt.Errorf("%s does not allow %s", allowed.Name, path)
	}
	return nil
}
