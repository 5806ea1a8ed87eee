package workload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// These are the limits of a workload.
const (
	RateMax        = 1e9
	TimeMax        = 7 * 24 * time.Hour
	BacklogMax     = 1 << 50
	TransactionMax = 1_000_000

	valueBytesMax = 768 << 10 // It fits into a batch that a broker accepts by default.
	fileBytesMax  = 1 << 20
	sizesMax      = 100
)

// bounds has the values that a key with a number may have.
type bounds struct {
	least, most, absent float64
	isWhole             bool
}

var numberKeys = map[string]bounds{
	"topics":                    {1, 1e7, 1, true},
	"partitionsPerTopic":        {1, 1e7, 1, true},
	"producersPerTopic":         {1, 1e5, 1, true},
	"subscriptionsPerTopic":     {0, 1e4, 0, true},
	"consumerPerSubscription":   {1, 1e4, 1, true},
	"producerRate":              {0, RateMax, 0, false},
	"messageSize":               {1, valueBytesMax, 0, true},
	"randomBytesRatio":          {0, 1, 0, false},
	"randomizedPayloadPoolSize": {1, 1e6, 1000, true},
	"consumerBacklogSizeGB":     {0, BacklogMax >> 30, 0, false},
	"backlogDrainRatio":         {0, 1, 1, false},
	"testDurationMinutes":       {0.001, TimeMax.Minutes(), 0, false},
	"warmupDurationMinutes":     {0, TimeMax.Minutes(), 1, false},
}

var otherKeys = []string{"name", "messageSizeDistribution", "payloadFile", "useRandomizedPayloads", "keyDistributor"}

// file has the values of a workload file by their keys. It remembers the first mistake that its methods find.
type file struct {
	path   string
	values map[string]*yaml.Node
	err    error
}

// ReadFile reads a workload file of the OpenMessaging Benchmark. An error has the path, and the line if there is one.
func ReadFile(path string) (Spec, error) {
	f := &file{path: path, values: map[string]*yaml.Node{}}
	if err := f.load(); err != nil {
		return Spec{}, err
	}
	s := Spec{
		Name:        cmp.Or(f.text("name"), filepath.Base(path)),
		Topics:      int(f.number("topics")),
		Partitions:  int(f.number("partitionsPerTopic")),
		Producers:   int(f.number("producersPerTopic")),
		Groups:      int(f.number("subscriptionsPerTopic")),
		Consumers:   int(f.number("consumerPerSubscription")),
		Rate:        f.number("producerRate"),
		Sizes:       f.sizes(),
		RandomPool:  int(f.number("randomizedPayloadPoolSize")),
		RandomShare: f.number("randomBytesRatio"),
		Keys:        f.choice("keyDistributor", "NO_KEY", KeysInOrder, KeysAtRandom),
		Backlog:     int64(f.number("consumerBacklogSizeGB") * (1 << 30)),
		DrainShare:  f.number("backlogDrainRatio"),
		Warmup:      time.Duration(f.number("warmupDurationMinutes") * float64(time.Minute)),
		Length:      time.Duration(f.number("testDurationMinutes") * float64(time.Minute)),
	}
	if f.choice("useRandomizedPayloads", "false", "true") != "true" {
		s.RandomPool = 0
		s.Payload = f.payload(s.Sizes)
	}
	if s.Length == 0 {
		f.refuse(nil, "testDurationMinutes is missing")
	}
	return s, f.err
}

// load reads the keys of the file.
func (f *file) load() error {
	content, err := readStart(f.path, fileBytesMax+1)
	if err != nil {
		return err
	}
	if len(content) > fileBytesMax {
		return fmt.Errorf("%s is larger than 1 MiB, so it is no workload file", f.path)
	}
	var documents []yaml.Node
	err = yaml.Load(content, &documents, yaml.WithAllDocuments())
	if invalid, ok := errors.AsType[*yaml.LoadError](err); ok && invalid.Mark.Line > 0 {
		return fmt.Errorf("%s:%d: this is not valid YAML: %s", f.path, invalid.Mark.Line, invalid.Message)
	} else if err != nil {
		return fmt.Errorf("%s is not valid YAML: %w", f.path, err)
	}
	if len(documents) != 1 || documents[0].Content[0].Kind != yaml.MappingNode {
		return fmt.Errorf("%s must have one YAML document, with lines such as \"messageSize: 1024\"", f.path)
	}
	known := slices.Concat(slices.Sorted(maps.Keys(numberKeys)), otherKeys)
	for pair := range slices.Chunk(documents[0].Content[0].Content, 2) {
		key := pair[0]
		if !slices.Contains(known, key.Value) {
			distance := func(name string) int { return text.EditDistance(strings.ToLower(key.Value), strings.ToLower(name)) }
			nearest := slices.MinFunc(known, func(a, b string) int { return distance(a) - distance(b) })
			f.refuse(key, "the key %.60q is unknown; the nearest known key is %s", key.Value, nearest)
		} else if earlier := f.values[key.Value]; earlier != nil {
			f.refuse(key, "%s is already set in line %d, so remove one of the two", key.Value, earlier.Line)
		}
		if f.err != nil {
			return f.err
		}
		f.values[key.Value] = cmp.Or(pair[1].Alias, pair[1])
	}
	return nil
}

// readStart reads at most n bytes of a file.
func readStart(path string, n int) ([]byte, error) {
	opened, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	return io.ReadAll(io.LimitReader(opened, int64(n)))
}

// refuse records a mistake at a node, which is nil for a missing key.
func (f *file) refuse(at *yaml.Node, format string, args ...any) {
	place := f.path
	if at != nil {
		place = fmt.Sprintf("%s:%d", f.path, at.Line)
	}
	f.err = cmp.Or(f.err, fmt.Errorf("%s: %s", place, fmt.Sprintf(format, args...)))
}

// text returns the value of a key as it is written, or "" if it has none.
func (f *file) text(key string) string {
	node := f.values[key]
	if node == nil || node.ShortTag() == "!!null" {
		return ""
	}
	if node.Kind != yaml.ScalarNode {
		f.refuse(node, "%s must have a single value, so put it in quotes if it is a text", key)
	}
	return node.Value
}

// choice returns the choice that a key has in upper or lower case. The first one is the default.
func (f *file) choice(key string, choices ...string) string {
	given := cmp.Or(f.text(key), choices[0])
	i := slices.IndexFunc(choices, func(choice string) bool { return strings.EqualFold(choice, given) })
	if i < 0 {
		f.refuse(f.values[key], "%s is %.60q, want %s", key, given, strings.Join(choices, " or "))
	}
	return choices[max(i, 0)]
}

func (f *file) number(key string) float64 {
	if f.values[key] == nil {
		return numberKeys[key].absent
	}
	return f.numberIn(f.values[key], key, numberKeys[key])
}

func (f *file) numberIn(node *yaml.Node, what string, b bounds) float64 {
	value, err := strconv.ParseFloat(strings.ReplaceAll(node.Value, "_", ""), 64)
	if err == nil && value >= b.least && value <= b.most && (!b.isWhole || value == math.Trunc(value)) {
		return value
	}
	kind := "a number"
	if b.isWhole {
		kind = "a whole number"
	}
	f.refuse(node, "%s is %.60q, want %s from %g to %.0f", what, node.Value, kind, b.least, b.most)
	return b.least
}

// sizeRange matches a range such as 0-256 or 1KB-4KB, and captures the number and the unit of its upper end.
var sizeRange = regexp.MustCompile(`(?i)^\d+ *(?:[KM]?B)? *- *(\d+) *([KM]?)B?$`)

func (f *file) sizes() (sizes []Size) {
	ranges := f.values["messageSizeDistribution"]
	if ranges == nil {
		if f.values["messageSize"] == nil {
			f.refuse(nil, "messageSize is missing")
		}
		return []Size{{Bytes: int(f.number("messageSize")), Weight: 1}}
	}
	if ranges.Kind == yaml.MappingNode && len(ranges.Content) <= 2*sizesMax {
		for pair := range slices.Chunk(ranges.Content, 2) {
			size := Size{Bytes: f.upperEnd(pair[0]), Weight: f.numberIn(pair[1], "the weight", bounds{most: 1e12})}
			if size.Weight > 0 {
				sizes = append(sizes, size)
			}
		}
	}
	if len(sizes) == 0 {
		f.refuse(ranges, "messageSizeDistribution needs 1 to %d ranges with a weight above 0, in lines such as \"0-256: 10\"", sizesMax)
	}
	return sizes
}

// upperEnd returns the upper end of a range of sizes, in bytes.
func (f *file) upperEnd(node *yaml.Node) int {
	if parts := sizeRange.FindStringSubmatch(node.Value); parts != nil {
		number, err := strconv.ParseFloat(parts[1], 64)
		bytes := number * map[string]float64{"": 1, "K": 1 << 10, "M": 1 << 20}[strings.ToUpper(parts[2])]
		if err == nil && bytes >= 1 && bytes <= valueBytesMax {
			return int(bytes)
		}
	}
	f.refuse(node, "the range is %.60q, want one such as 0-256 or 1KB-4KB that ends at %dKB or less", node.Value, valueBytesMax>>10)
	return 1
}

// payload returns the content of the payload file, or nil if there is none.
func (f *file) payload(sizes []Size) []byte {
	path, node := f.text("payloadFile"), f.values["payloadFile"]
	if path == "" || f.err != nil {
		return nil
	}
	if f.values["messageSizeDistribution"] != nil {
		f.refuse(node, "a payloadFile has only one size, so remove either it or messageSizeDistribution")
		return nil
	}
	content, err := readStart(path, sizes[0].Bytes+1)
	if err != nil {
		f.refuse(node, "%v; the path of payloadFile is relative to the working directory", err)
	} else if len(content) != sizes[0].Bytes {
		f.refuse(node, "%s must have exactly the %d bytes of messageSize", path, sizes[0].Bytes)
	}
	return content
}
