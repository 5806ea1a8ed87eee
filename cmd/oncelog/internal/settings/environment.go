package settings

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/text"
)

// ofScripts are variables that Kafka's scripts and images use, and that are no properties.
var ofScripts = []string{"KAFKA_VERSION", "KAFKA_HOME", "KAFKA_OPTS", "KAFKA_HEAP_OPTS", "KAFKA_JMX_OPTS", "KAFKA_JMX_PORT", "KAFKA_JMX_HOSTNAME",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS", "KAFKA_TOOLS_LOG4J_LOGLEVEL"}

// secretsDir is where Kafka's images look for the files that some variables name.
const secretsDir = "/etc/kafka/secrets"

// secretFiles are those variables, with the properties that get the paths.
var secretFiles = map[string]string{
	"KAFKA_SSL_KEYSTORE_FILENAME":   "ssl.keystore.location",
	"KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
}

// mayBeEmpty are the properties for which an empty value means something. For another one, an empty
// variable is a problem if it would remove a value of the file.
var mayBeEmpty = []string{"authorizer.class.name", "super.users", "max.connections.per.ip.overrides", "log.cleanup.policy", "advertised.listeners", "oncelog.admin.address"}

// SetVariables sets the properties of variables, as Kafka's container images do.
func (p *Properties) SetVariables() {
	for _, name := range slices.Sorted(maps.Keys(p.environment)) {
		property, value := propertyOf(name), p.environment[name]
		if property == "" || property == "listeners" && trim(value) == "" { // the images take it as not set
			continue
		}
		if strings.HasPrefix(name, "KAFKA_") {
			var readable bool
			if value, readable = unescaped(value); !readable {
				p.Refuse(`%s has \u without four digits: write a backslash twice`, name)
			}
		}
		if before := p.values[property]; trim(value) == "" && before.Text != "" && !slices.Contains(mayBeEmpty, property) {
			p.emptied[property] = before.Origin
		}
		p.Set(property, value, FromVariable, name)
	}
	for name, property := range secretFiles {
		if file := p.environment[name]; file != "" {
			p.Set(property, path.Join(secretsDir, file), FromVariable, name)
		}
	}
}

// propertyOf returns the property that a variable sets, or "". One underscore is a dot, two are an
// underscore, and three a dash. Some images begin names with KAFKA_CFG_.
func propertyOf(variable string) string {
	name, found := strings.CutPrefix(variable, "KAFKA_")
	if !found && !strings.HasPrefix(variable, "ONCELOG_") || slices.Contains(ofScripts, variable) || secretFiles[variable] != "" {
		return ""
	}
	name = strings.TrimPrefix(name, "CFG_")
	return strings.ToLower(strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(name))
}

// unescaped returns what Kafka gets of a variable: the images write it into a file of properties,
// where a backslash is an escape. Line breaks stay.
func unescaped(value string) (string, bool) {
	if !strings.Contains(value, `\`) {
		return value, true
	}
	lines := strings.Split(strings.ReplaceAll(value, "\r", ""), "\n")
	for i, line := range lines {
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 0 {
			lines[i] += `\n\`
		}
	}
	list, err := text.Properties([]byte("name=" + strings.Join(lines, "\n")))
	if err != nil {
		return "", false
	}
	return list[0].Value, true
}

// javaVariables have options of the Java machine. Later ones override earlier ones.
var javaVariables = []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_JMX_OPTS", "KAFKA_OPTS", "EXTRA_ARGS"}

// Java returns a system property that Kafka's Java machine would get from the environment, as in
// KAFKA_OPTS=-Dname=value.
func (p *Properties) Java(name string) Value {
	v := Value{Name: name, of: p}
	for _, variable := range javaVariables {
		for option := range strings.FieldsSeq(p.environment[variable]) {
			if value, found := strings.CutPrefix(strings.Trim(option, `"'`), "-D"+name+"="); found {
				v.Text, v.Source, v.Origin = strings.Trim(value, `"'`), FromVariable, variable
			}
		}
	}
	return v
}
