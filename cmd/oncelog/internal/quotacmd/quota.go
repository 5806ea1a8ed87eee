package quotacmd

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// kind is one of Kafka's quotas.
type kind struct {
	name    string
	unit    string // that may follow a value
	example string
	size    bool // the value is a number of bytes
	whole   bool
	ofIP    bool // it applies to IP addresses, and to no other entity
}

var kinds = []kind{
	{name: "producer_byte_rate", unit: "/s", example: "10MiB", size: true, whole: true},
	{name: "consumer_byte_rate", unit: "/s", example: "10MiB", size: true, whole: true},
	{name: "request_percentage", unit: "%", example: "50"},
	{name: "controller_mutation_rate", unit: "/s", example: "5"},
	{name: "connection_creation_rate", unit: "/s", example: "20", whole: true, ofIP: true},
}

func kindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// findKind returns the quota of a name. It ignores case, and accepts dots and dashes for underscores.
func findKind(name string) (*kind, error) {
	spelled := strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(name)))
	if i := slices.Index(kindNames(), spelled); i >= 0 {
		return &kinds[i], nil
	}
	return nil, fmt.Errorf("there is no quota %q: want one of %s", name, strings.Join(kindNames(), ", "))
}

// checkEntity returns an error if the quota cannot apply to an entity.
func (k *kind) checkEntity(e entity) error {
	switch {
	case k.ofIP && !e.has(typeIP):
		return fmt.Errorf("%s applies to IP addresses: use --ip or --default-ip", k.name)
	case !k.ofIP && e.has(typeIP):
		return fmt.Errorf("%s applies to users and client ids, not to IP addresses", k.name)
	}
	return nil
}

var (
	decimal = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)
	// grouped matches a number whose point may separate thousands.
	grouped = regexp.MustCompile(`^[1-9]\d{0,2}\.\d{3}$`)
)

// parse returns the value of a text such as 10MiB, 10 MiB/s or 50%.
func (k *kind) parse(text string) (value float64, err error) {
	number := strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), k.unit))
	switch {
	case k.whole && grouped.MatchString(number):
		return 0, errors.New("want a whole number without separators")
	case decimal.MatchString(number):
		value, err = strconv.ParseFloat(number, 64)
		if err != nil || value >= 1<<62 {
			return 0, errors.New("the number is too large")
		}
	case k.size:
		var size int64
		if err := (ui.SizeFlag{Size: &size}).Set(number); err != nil {
			return 0, err
		}
		value = float64(size)
	default:
		return 0, fmt.Errorf("want a number, such as %s", k.example)
	}
	switch {
	case value <= 0:
		return 0, errors.New("a quota must be above 0; 'oncelog quota delete' removes one")
	case k.whole && value != math.Trunc(value):
		return 0, fmt.Errorf("want a whole number, such as %s", k.example)
	}
	return value, nil
}

// valueText returns the exact value of a quota with its unit, in a form that parse accepts.
func valueText(name string, value float64) string {
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	i := slices.Index(kindNames(), name)
	if i < 0 { // of another broker
		return number(value)
	}
	if !kinds[i].size {
		return number(value) + kinds[i].unit
	}
	unit := "B"
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if value < 1024 || math.Mod(value, 256) != 0 { // at most two decimals
			break
		}
		value, unit = value/1024, larger
	}
	return number(value) + unit + kinds[i].unit
}

// quota is the value of one quota of an entity.
type quota struct {
	entity entity
	name   string
	value  float64
}

// parseQuotas returns the quotas of arguments such as producer_byte_rate=10MiB.
func parseQuotas(e entity, args []string) (all []quota, err error) {
	for _, arg := range args {
		name, text, found := strings.Cut(arg, "=")
		switch {
		case !found:
			return nil, fmt.Errorf("%q: want QUOTA=VALUE without spaces, such as producer_byte_rate=10MiB", arg)
		case strings.Contains(text, "="):
			return nil, fmt.Errorf("%q: give each quota as an argument of its own", arg)
		}
		k, err := findKind(name)
		if err == nil {
			err = k.checkEntity(e)
		}
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(q quota) bool { return q.name == k.name }) {
			return nil, fmt.Errorf("%s is given twice", k.name)
		}
		value, err := k.parse(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", arg, err)
		}
		all = append(all, quota{e, k.name, value})
	}
	return all, nil
}
