package settings

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// ofScripts are variables that Kafka's scripts and images use, and that are no properties.
var ofScripts = []string{"KAFKA_VERSION", "KAFKA_HOME", "KAFKA_OPTS", "KAFKA_HEAP_OPTS", "KAFKA_JMX_OPTS", "KAFKA_JMX_PORT", "KAFKA_JMX_HOSTNAME",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_OPTS", rootLevel, "KAFKA_LOG4J_LOGGERS", "KAFKA_TOOLS_LOG4J_LOGLEVEL"}

// rootLevel sets the level of the log in Kafka's images. Like log4j, oncelog passes over a level that it
// does not know.
const rootLevel = "KAFKA_LOG4J_ROOT_LOGLEVEL"

var rootLevels = map[string]string{
	"ALL": "debug", "TRACE": "debug", "DEBUG": "debug", "INFO": "info", "WARN": "warn", "ERROR": "error", "FATAL": "error", "OFF": "error",
}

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

// continuation matches a backslash that joins a line with the next one, after those that are pairs.
var continuation = regexp.MustCompile(`((?:^|[^\\])(?:\\\\)*)\\\r?\n[ \t]*`)

// SetVariables sets the properties of variables, as Kafka's container images do. Unlike there, a
// backslash within a line is no escape, so that a password is what the variable has.
func (p *Properties) SetVariables() {
	if level := rootLevels[strings.ToUpper(trim(p.environment[rootLevel]))]; level != "" {
		p.Set("oncelog.log.level", level, FromVariable, rootLevel)
	}
	for _, name := range slices.Sorted(maps.Keys(p.environment)) {
		property, value := propertyOf(name), p.environment[name]
		if property == "" || property == "listeners" && trim(value) == "" { // the images take it as not set
			continue
		}
		if strings.HasPrefix(name, "KAFKA_") {
			value = continuation.ReplaceAllString(value, "$1")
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
	if slices.Contains(ClientVariables, variable) {
		return ""
	}
	name = strings.TrimPrefix(name, "CFG_")
	return strings.ToLower(strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(name))
}

// inImage returns what Kafka would get of a value. Its images write variables into a file of
// properties, where a backslash is an escape.
func (v Value) inImage() string {
	if v.Source != FromVariable || v.provided || !strings.Contains(v.Text, `\`) {
		return v.Text
	}
	list, err := textfile.Properties([]byte("name=" + strings.NewReplacer("\r", `\r`, "\n", `\n`).Replace(v.Text)))
	if err != nil {
		return v.Text
	}
	return list[0].Value
}

// WarnOfEscapes records a warning if Kafka's images would read the value differently.
func (v Value) WarnOfEscapes() {
	if v.inImage() != v.Text {
		v.Warn(backslashWarning)
	}
}

const backslashWarning = "has a backslash that Kafka's images take as an escape, and oncelog does not: if the variable was written for them, write \\\\ as \\"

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
