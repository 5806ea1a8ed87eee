package settings

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/text"
)

// Properties has the properties of one run. The name of a property is Kafka's, or begins with
// "oncelog." if Kafka has none.
type Properties struct {
	Values map[string]string
	From   map[string]string // where a value comes from, for errors; missing: the file
	Used   map[string]bool
}

// A property comes from a flag, the environment or the file, in this order.

// Read reads a file, which may be missing, and the environment: KAFKA_NUM_PARTITIONS is
// num.partitions, as in Kafka's container images.
func Read(file string, environment []string) (*Properties, error) {
	c := &Properties{Values: map[string]string{}, From: map[string]string{}, Used: map[string]bool{}}
	if file != "" {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		list, err := text.Properties(content)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, p := range list {
			c.Values[p.Key] = strings.TrimSpace(p.Value) // as in Kafka
		}
	}
	for _, variable := range environment {
		name, value, _ := strings.Cut(variable, "=")
		if property := propertyOf(name); property != "" {
			c.Set(property, value, name)
		}
	}
	return c, nil
}

// propertyOf returns the property that an environment variable sets, or "". One underscore is a
// dot, two are an underscore, and three a dash.
func propertyOf(variable string) string {
	name, found := strings.CutPrefix(variable, "KAFKA_")
	if !found {
		if !strings.HasPrefix(variable, "ONCELOG_") {
			return ""
		}
		name = variable
	}
	return strings.ToLower(strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(name))
}

// Set gives a property its value, and records where that comes from.
func (c *Properties) Set(name, value, from string) {
	c.Values[name], c.From[name] = strings.TrimSpace(value), from
}

// Get returns the value of a property, and "" if it is not set.
func (c *Properties) Get(name string) string {
	c.Used[name] = true
	return c.Values[name]
}

// Invalid returns the error for a property that cannot have its value.
func (c *Properties) Invalid(name, want string) error {
	from := c.From[name]
	if from == "" {
		from = name
	}
	return fmt.Errorf("%s is %q, want %s", from, c.Values[name], want)
}

// Number reads a number that is not negative, if the property is set.
func (c *Properties) Number(name string, into *int) error {
	text := c.Get(name)
	if text == "" {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return c.Invalid(name, "a number")
	}
	*into = int(n)
	return nil
}

// Time reads a time in units, if the property is set.
func (c *Properties) Time(name string, unit time.Duration, into *time.Duration) error {
	var n int
	if err := c.Number(name, &n); err != nil || c.Get(name) == "" {
		return err
	}
	*into = time.Duration(min(int64(n), int64(1<<62/unit))) * unit
	return nil
}

// Flag reads true or false, if the property is set.
func (c *Properties) Flag(name string, into *bool) error {
	switch strings.ToLower(c.Get(name)) {
	case "":
	case "true":
		*into = true
	case "false":
		*into = false
	default:
		return c.Invalid(name, "true or false")
	}
	return nil
}

// List returns the parts of a list.
func (c *Properties) List(name, separator string) (parts []string) {
	for part := range strings.SplitSeq(c.Get(name), separator) {
		if part = strings.TrimSpace(part); part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}
