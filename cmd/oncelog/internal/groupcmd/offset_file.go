package groupcmd

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/textfile"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// offsetFile is the content of a file for --to-file or --undo.
type offsetFile struct {
	offsets positions // to be set; grouplag.NoOffset removes an offset
	applied positions // the new offsets, if the file is the output of a reset that was not a dry run
	group   string    // the first that the file names, or ""
}

// plainName matches the group names that a table shows unchanged.
var plainName = regexp.MustCompile(`^[\w.-]+$`)

// checkUndo returns an error unless the file can be the output of a reset that has changed this group.
func (f *offsetFile) checkUndo(group string) error {
	switch {
	case f.group != group && plainName.MatchString(f.group) && plainName.MatchString(group):
		return fmt.Errorf("it is the output of a reset of group %.40q, not of %.40q", f.group, group)
	case f.group != "" && len(f.applied) == 0:
		return errors.New("it is the output of a dry run, so there is nothing to undo")
	}
	return nil
}

// offsetFileBytesMax is enough for more than a million partitions in any of the formats.
const offsetFileBytesMax = 256 << 20

// readOffsetFile reads a file, or stdin for "-". With old, it takes the offsets from before a reset.
func readOffsetFile(path string, stdin io.Reader, group string, old bool) (offsetFile, error) {
	in := stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return offsetFile{}, ui.Unreadable(path, err)
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, offsetFileBytesMax+1))
	switch {
	case err != nil:
		return offsetFile{}, ui.Unreadable(path, err)
	case len(b) > offsetFileBytesMax:
		return offsetFile{}, fmt.Errorf("the file is larger than %s: split it", ui.SizeText(offsetFileBytesMax))
	}
	return parseOffsetFile(b, group, old)
}

// parseOffsetFile parses the formats that the help of 'group reset' lists.
func parseOffsetFile(b []byte, group string, old bool) (offsetFile, error) {
	p := offsetParser{offsets: positions{}, applied: positions{}, old: old}
	content := withoutRemarks(string(textfile.Decode(b)))
	var err error
	if start := strings.TrimSpace(content); strings.HasPrefix(start, "{") || strings.HasPrefix(start, "[") {
		err = p.parseJSON(content)
	} else {
		err = p.parseTable(strings.Split(content, "\n"), group)
	}
	if err == nil && len(p.offsets) == 0 {
		err = errors.New("the file has no offsets")
	}
	return p.offsetFile, err
}

// withoutRemarks empties the lines with comments or with the command's messages, and ends all lines with \n.
func withoutRemarks(content string) string {
	var kept strings.Builder
	for line := range strings.SplitSeq(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(content), "\n") {
		if start := strings.TrimSpace(line); !strings.HasPrefix(start, "#") && !strings.HasPrefix(start, "oncelog: ") {
			kept.WriteString(line)
		}
		kept.WriteByte('\n')
	}
	return kept.String()
}

// offsetParser collects the rows of an offsetFile.
type offsetParser struct {
	offsetFile
	old bool
}

// checkGroup refuses a file with the offsets of several groups, which would all be applied to one.
func (p *offsetParser) checkGroup(name string) error {
	if p.group = cmp.Or(p.group, name); name != "" && name != p.group {
		return fmt.Errorf("the file has the groups %.40q and %.40q: keep only the rows of one", p.group, name)
	}
	return nil
}

// row has the cells of one partition by the names of their columns, which are those of the JSON output.
type row map[string]string

// add checks a row, and adds its offset.
func (p *offsetParser) add(cells row) error {
	if err := p.checkGroup(cells["group"]); err != nil {
		return err
	}
	if err := topic.CheckName(cells["topic"]); err != nil {
		return fmt.Errorf("topic: %w", err)
	}
	index, err := ui.ParseDigits(cells["partition"])
	if err != nil || index > math.MaxInt32 {
		return fmt.Errorf("the partition is %.40q: want a number from 0 on", cells["partition"])
	}
	tp := topic.Partition{Topic: cells["topic"], Index: int32(index)}
	columns := []string{"new_offset", "offset", "current_offset"}
	if p.old {
		columns = []string{"old_offset"}
	}
	i := slices.IndexFunc(columns, func(name string) bool { _, found := cells[name]; return found })
	switch {
	case i < 0 && p.old:
		return errors.New("there is no old offset: --undo takes the output of 'group reset', and --to-file other files")
	case i < 0:
		return errors.New("there is no column offset or new_offset")
	}
	at, err := parseOffset(cells[columns[i]])
	if err != nil {
		return err
	}
	if before, repeated := p.offsets[tp]; repeated && before != at {
		return fmt.Errorf("%s has another offset earlier in the file: keep only one of them", tp)
	}
	p.offsets[tp] = at
	// The output of earlier releases has no column dry_run.
	if strings.EqualFold(cells["changed"], "true") || strings.EqualFold(cells["dry_run"], "false") {
		p.applied[tp], err = parseOffset(cells["new_offset"])
	}
	return err
}

func parseOffset(cell string) (int64, error) {
	if cell == "-" {
		return grouplag.NoOffset, nil
	}
	at, err := ui.ParseDigits(cell)
	if err != nil {
		return 0, fmt.Errorf("the offset is %.40q: want only digits, or - for no offset", cell)
	}
	return at, nil
}

// parseJSON parses a sequence of objects, or of arrays of objects.
func (p *offsetParser) parseJSON(content string) error {
	d := json.NewDecoder(strings.NewReader(content))
	d.UseNumber() // A float64 would round large offsets.
	for {
		start := int(d.InputOffset())
		var value any
		err := d.Decode(&value)
		if err == io.EOF {
			return nil
		}
		objects, isArray := value.([]any)
		if !isArray {
			objects = []any{value}
		}
		for i := 0; i < len(objects) && err == nil; i++ {
			if err = p.addObject(objects[i]); err != nil && isArray {
				err = fmt.Errorf("element %d: %w", i+1, err)
			}
		}
		if err != nil {
			rest := strings.TrimLeft(content[start:], " \t\n")
			return fmt.Errorf("line %d: %w", 1+strings.Count(content[:len(content)-len(rest)], "\n"), err)
		}
	}
}

func (p *offsetParser) addObject(value any) error {
	object, ok := value.(map[string]any)
	if !ok {
		return errors.New("want an object with topic, partition and offset")
	}
	if kind := object["kind"]; kind == "group" || kind == "member" || kind == "pending" { // of 'group describe'
		name, _ := object["group"].(string)
		return p.checkGroup(name)
	}
	cells := row{}
	for name, v := range object {
		if cells[columnName(name)] = fmt.Sprint(v); v == nil {
			cells[columnName(name)] = "-"
		}
	}
	if object["topic"] == nil && cells["topic"] == "-" {
		return errors.New("the topic is null")
	}
	return p.add(cells)
}

var columnSpelling = strings.NewReplacer("-", "_", " ", "_")

// columnName returns the name of a column as the JSON output spells it.
func columnName(name string) string { return columnSpelling.Replace(strings.ToLower(name)) }

// tableLayout describes the rows below a heading.
type tableLayout struct {
	separator rune // 0 for white space
	columns   []string
}

// parseTable parses tables with headings, and lines with topic, partition and offset. If these lines begin
// with a group, it takes those of the given one.
func (p *offsetParser) parseTable(lines []string, group string) error {
	hasHeading := slices.ContainsFunc(lines, func(line string) bool { return layoutOf(line).columns != nil })
	if !hasHeading && isExport(lines, group) {
		return p.parseExport(lines, group)
	}
	var layout tableLayout
	pendingIndent := "" // of the pending offsets that 'group describe' prints below a row
	for i, line := range lines {
		var err error
		switch heading := layoutOf(line); {
		case isBlank(line):
		case heading.columns != nil:
			layout = heading
		case strings.HasPrefix(strings.TrimSpace(line), "PENDING_OFFSET"):
			pendingIndent, _, _ = strings.Cut(line, "PENDING_OFFSET")
		case pendingIndent != "" && strings.HasPrefix(line, pendingIndent):
		case layout.columns != nil:
			err = p.addLine(layout, line)
		case !hasHeading || isPlainRow(line): // Other lines above a heading are titles or other tables.
			err = p.addLine(tableLayout{separatorOf(line), []string{"topic", "partition", "offset"}}, line)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return nil
}

// isBlank reports whether a line has no cell with any text.
func isBlank(line string) bool { return strings.Trim(line, " \t,;\"\x1a") == "" }

// exportColumns are the columns of Kafka's export of several groups.
var exportColumns = []string{"group", "topic", "partition", "offset"}

// isExport reports whether lines without a heading have exportColumns. The majority decides, so that an error
// names the line that differs.
func isExport(lines []string, group string) bool {
	lead, hasGroup := 0, false
	for _, line := range lines {
		switch cells := cellsOf(line, separatorOf(line)); {
		case isBlank(line):
		case len(cells) >= len(exportColumns) && cells[len(exportColumns)-1] != "":
			lead++
			hasGroup = hasGroup || cells[0] == group
		default:
			lead--
		}
	}
	return lead > 0 || (lead == 0 && hasGroup)
}

// parseExport checks all lines of Kafka's export of several groups, and adds those of one group.
func (p *offsetParser) parseExport(lines []string, group string) error {
	first := slices.IndexFunc(lines, func(line string) bool { return !isBlank(line) })
	for i, line := range lines {
		if isBlank(line) {
			continue
		}
		named, err := rowOf(tableLayout{separatorOf(line), exportColumns}, line)
		if err == nil {
			target := p
			if named["group"] != group {
				target = &offsetParser{offsets: positions{}}
			}
			delete(named, "group") // The file is not the output of a reset of that group.
			err = target.add(named)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if len(p.offsets) == 0 {
		other := cellsOf(lines[first], separatorOf(lines[first]))[0]
		return fmt.Errorf("the file has 4 columns, of which the first is the group, and no line has the group %.40q: line %d has %.40q", group, first+1, other)
	}
	return nil
}

// isPlainRow reports whether a line consists of a name and two numbers.
func isPlainRow(line string) bool {
	cells := cellsOf(line, separatorOf(line))
	if len(cells) != 3 {
		return false
	}
	_, partitionErr := ui.ParseDigits(cells[1])
	_, offsetErr := parseOffset(cells[2])
	return cmp.Or(partitionErr, offsetErr) == nil
}

func (p *offsetParser) addLine(layout tableLayout, line string) error {
	named, err := rowOf(layout, line)
	if err != nil {
		return err
	}
	return p.add(named)
}

// rowOf names the cells of a line.
func rowOf(layout tableLayout, line string) (row, error) {
	cells := cellsOf(line, layout.separator)
	// In the tables of 'group describe', the last columns can contain spaces, and so can the group of a reset.
	extra := len(cells) > len(layout.columns) && strings.Join(cells[len(layout.columns):], "") != ""
	spaced := slices.Contains(layout.columns, "metadata") || layout.columns[len(layout.columns)-1] == "group"
	if len(cells) < len(layout.columns) || extra && !spaced {
		return nil, fmt.Errorf("%.60q has %d columns: want %s", line, len(cells), strings.Join(layout.columns, ", "))
	}
	named := row{}
	for i, name := range layout.columns {
		if before, repeated := named[name]; repeated && name != "" && before != cells[i] {
			return nil, fmt.Errorf("two columns are named %.40q, and their values differ: keep only one of them", name)
		}
		named[name] = cells[i]
	}
	return named, nil
}

// layoutOf returns the layout that a heading gives. It has no columns if the line is not a heading.
func layoutOf(line string) tableLayout {
	if !strings.Contains(strings.ToLower(line), "partition") {
		return tableLayout{}
	}
	layout := tableLayout{separator: separatorOf(line)}
	for _, cell := range cellsOf(line, layout.separator) {
		if _, err := ui.ParseDigits(cell); err == nil { // It is a row, whose metadata can have any words.
			return tableLayout{}
		}
		layout.columns = append(layout.columns, columnName(cell))
	}
	if !slices.Contains(layout.columns, "topic") || !slices.Contains(layout.columns, "partition") {
		return tableLayout{}
	}
	for last := len(layout.columns) - 1; layout.columns[last] == "" || layout.columns[last] == "…"; last-- {
		layout.columns = layout.columns[:last] // A narrow terminal ends the heading with an ellipsis.
	}
	return layout
}

// separatorOf returns the separator of the cells of a line, or 0 for white space.
func separatorOf(line string) rune {
	if i := strings.IndexAny(line, ";,"); i >= 0 {
		return rune(line[i])
	}
	return 0
}

// cellsOf splits a line, and removes the spaces and quotes around its cells.
func cellsOf(line string, separator rune) []string {
	cells := strings.Fields(line)
	if separator != 0 {
		r := csv.NewReader(strings.NewReader(line))
		r.Comma, r.LazyQuotes, r.TrimLeadingSpace = separator, true, true
		if quoted, err := r.Read(); err == nil {
			cells = quoted
		}
	}
	for i := range cells {
		cells[i] = strings.Trim(strings.TrimSpace(cells[i]), `"`)
	}
	return cells
}
