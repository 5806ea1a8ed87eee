package replay

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// intendedHeading precedes the table of intended differences, whose file explains its columns.
const intendedHeading = "## Answers of the broker"

// Intended is the list of intended differences from Kafka. It is not safe for concurrent use.
type Intended struct{ rows []*Row }

// Row is one intended difference.
type Row struct {
	apis, fields []string
	when         *regexp.Regexp
	kafka, ours  []string
	Reason       string
	Count        int // how often it was found
}

func (r *Row) String() string {
	return fmt.Sprintf("%s %s: %s", strings.Join(r.apis, ", "), strings.Join(r.fields, ", "), r.Reason)
}

// ReadIntended reads the table of a Markdown file.
func ReadIntended(file string) (*Intended, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(string(b), intendedHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	in := &Intended{}
	for line := range strings.Lines(section) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| Request |") {
			continue
		}
		r, err := parseRow(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w: %s", file, err, line)
		}
		in.rows = append(in.rows, r)
	}
	if len(in.rows) == 0 {
		return nil, fmt.Errorf("%s has no table under %q", file, intendedHeading)
	}
	return in, nil
}

func parseRow(line string) (*Row, error) {
	const columns = 6
	cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), " | ")
	if len(cells) != columns {
		return nil, fmt.Errorf("want %d columns", columns)
	}
	for i := range cells {
		cells[i] = strings.TrimSpace(strings.NewReplacer("`", "", `\|`, "|").Replace(cells[i]))
	}
	list := func(cell string) []string { return strings.Split(cell, ", ") }
	when, err := regexp.Compile(cells[1])
	return &Row{apis: list(cells[0]), when: when, fields: list(cells[2]), kafka: list(cells[3]), ours: list(cells[4]), Reason: cells[5]}, err
}

// Rows returns the rows of the table.
func (in *Intended) Rows() []*Row { return in.rows }

// Find returns the row that allows a difference from Kafka's answer to the request of a step, or
// nil.
func (in *Intended) Find(recording string, step Object, kafka any, d Difference) *Row {
	api, _ := step["send"].(string)
	subject := fmt.Sprintf("%s v%v", recording, step["version"])
	if user, ok := step["as"].(string); ok {
		subject += " as " + user
	}
	subject += " " + compact(step["request"]) + " => " + compact(kafka)
	for _, r := range in.rows {
		inField := slices.ContainsFunc(r.fields, d.In) || d.Path == "" && slices.Contains(r.fields, "answer")
		if slices.Contains(r.apis, api) && inField && hasValue(r.kafka, d.Want) && hasValue(r.ours, d.Got) && r.when.MatchString(subject) {
			r.Count++
			return r
		}
	}
	return nil
}

// hasValue reports whether a cell of the table has a value.
func hasValue(cell []string, v any) bool {
	text := fmt.Sprint(v)
	switch v := v.(type) {
	case nil:
		text = "absent"
	case []any:
		text = fmt.Sprint(len(v))
	case Object:
		text = "present"
	case string:
		text = orElse(v, "empty")
	}
	return slices.Contains(cell, text) || slices.Contains(cell, "*")
}
