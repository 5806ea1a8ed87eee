package settings

import (
	"fmt"
	"path/filepath"
	"strings"
	"unicode/utf16"
)

// IsLiteral reports whether a file of properties can hold text as a value. Reading a file removes
// surrounding spaces and replaces placeholders.
func IsLiteral(text string) bool { return text == trim(text) && !placeholder.MatchString(text) }

// ResolvePaths joins dir to every relative path, so that the properties name the same files from any
// working directory. This includes the paths in placeholders.
func (p *Properties) ResolvePaths(dir string) {
	resolve := func(path string) string {
		if path == "" || filepath.IsAbs(path) || strings.HasPrefix(path, "${") {
			return path
		}
		return filepath.Join(dir, path)
	}
	for name, v := range p.values {
		v.Text = placeholder.ReplaceAllStringFunc(v.Text, func(found string) string {
			parts := placeholder.FindStringSubmatch(found)
			if parts[2] == "" {
				return found
			}
			return "${" + parts[1] + ":" + resolve(parts[2]) + ":" + parts[3] + "}"
		})
		switch file, isFile := fileOf(v.Text); {
		case name == TokenURLProperty && isFile && !placeholder.MatchString(v.Text):
			v.Text = FileURL(resolve(file))
		case strings.HasSuffix(name, ".location"):
			v.Text = resolve(v.Text)
		case strings.HasSuffix(name, ".param.allowed.paths"):
			paths := v.List(",")
			for i := range paths {
				paths[i] = resolve(paths[i])
			}
			v.Text = strings.Join(paths, ",")
		}
		p.values[name] = v
	}
}

// All returns the properties that are given, sorted by name. Their placeholders are not replaced.
func (p *Properties) All() (list []Value) {
	for _, name := range p.Names() {
		list = append(list, p.values[name])
	}
	return list
}

// EncodeUsed returns a file with the properties that have been read. Their placeholders are not replaced.
func (p *Properties) EncodeUsed() []byte {
	var file []byte
	for _, v := range p.All() {
		if p.used[v.Name] {
			file = fmt.Appendf(file, "%s=%s\n", escape(v.Name, `\ =:#!`), escape(v.Text, `\`))
		}
	}
	return file
}

// escape returns text in printable ASCII, with a backslash before each of the special characters.
func escape(text, special string) []byte {
	var escaped []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit == '\n':
			escaped = append(escaped, `\n`...)
		case unit < ' ' || unit > '~':
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		case strings.ContainsRune(special, rune(unit)):
			escaped = append(escaped, '\\', byte(unit))
		default:
			escaped = append(escaped, byte(unit))
		}
	}
	return escaped
}
