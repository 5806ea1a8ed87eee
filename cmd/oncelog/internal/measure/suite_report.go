package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/bench"
)

// suiteRow lays out a line of a suite in at most 100 columns.
const suiteRow = "%-58s %12s %12s %8s  %s"

// runPipelineRows begins the ids of the rows of RunPipeline, which have another reference than the rest of their group.
const runPipelineRows = "loop/run/"

// keptRows ends the ids of the rows that repeat the row before them, with a reference that keeps its bytes.
const keptRows = "/kept"

// buildingNote ends the groups whose rates differ from those of the command "bench append".
const buildingNote = "The time in which the batches are built is not counted, for oncelog or for a reference."

const shareNote = `SHARE is how close oncelog comes to the REFERENCE, a minimal program that runs in
alternating rounds. Higher is better, also for times. Above 100%, oncelog was the faster one.
Outside of bursts, every program that writes begins each round with warm memory.`

const flusherNote = "The flusher is the one goroutine that writes the journal, and can use at most one core."

const noiseNote = `Do not rely on the rows marked noisy. Their rounds differed by more than 25%, there were fewer than
three rounds, or other programs kept the processors busy. To measure a group again with longer
rounds, run this on an idle machine: oncelog bench suite standard --only `

// suiteText returns the rows of a suite in groups, with notes on how to read them.
func suiteText(r *bench.Report, goals bool) string {
	var b strings.Builder
	suiteLine(&b, "MEASURED", "RESULT", "REFERENCE", "SHARE", "")
	suiteLine(&b, "", "oncelog", "program", "of that", "")
	noisy := "" // the first group with a noisy row
	for _, p := range bench.Promises() {
		rows := slices.DeleteFunc(slices.Clone(r.Rows), func(row bench.Row) bool {
			return !strings.HasPrefix(row.ID, p.ID+"/") || row.Measured == nil
		})
		if len(rows) == 0 {
			continue
		}
		fmt.Fprintf(&b, "\n%s (%s)\n", strings.ToUpper(p.What[:1])+p.What[1:], p.Name)
		showGroup(&b, p, rows, goals)
		if noisy == "" && slices.ContainsFunc(rows, func(row bench.Row) bool { return row.Noisy }) {
			noisy = p.Name
		}
	}
	fmt.Fprintf(&b, "\nEach result is the median of its rounds.\n")
	if slices.ContainsFunc(r.Rows, func(row bench.Row) bool { return row.Share != nil }) {
		fmt.Fprintln(&b, shareNote)
	}
	if noisy != "" {
		fmt.Fprintf(&b, "\n%s%s\n", noiseNote, noisy)
	}
	if others := r.Others(); others > bench.BusyShare {
		fmt.Fprintf(&b, "Other programs used %.0f%% of the processors during this run.\n", 100*others)
	}
	if goals {
		fmt.Fprintf(&b, "\n%s\n", goalSummary(r))
	}
	showMainFigures(&b, r.Rows)
	return b.String()
}

// mainFigures has the sentences that end a suite's report, and the ids of their rows.
var mainFigures = []struct{ id, sentence string }{
	{"P2/1KiB", "One writer appends %s in records of 1 KiB with os durability"},
	{"P4/64x1", "64 writers append records of 1 KiB at %s with fsync durability"},
	{"P9/1x1", "A transaction of one record takes %s with fsync durability"},
	{runPipelineRows + "os", "A pipeline handles records of 100 B at %s with os durability"},
	{runPipelineRows + "fsync", "A pipeline handles records of 100 B at %s with fsync durability"},
	{"P6/1KiB", "One reader reads %s in records of 1 KiB from the page cache"},
}

// showMainFigures prints those of mainFigures that were measured.
func showMainFigures(w io.Writer, rows []bench.Row) {
	heading := "\nOn this machine:\n"
	for _, f := range mainFigures {
		i := slices.IndexFunc(rows, func(row bench.Row) bool { return row.ID == f.id && row.Measured != nil })
		if i < 0 {
			continue
		}
		sentence := fmt.Sprintf(f.sentence, rows[i].Metric.Text(*rows[i].Measured))
		if rows[i].Noisy {
			sentence += " (noisy)"
		}
		fmt.Fprintf(w, "%s  %s.\n", heading, sentence)
		heading = ""
	}
}

// showGroup prints measured rows, and then how their reference was measured.
func showGroup(w io.Writer, p bench.Promise, rows []bench.Row, goals bool) {
	if slices.ContainsFunc(rows, func(row bench.Row) bool { return row.Bottleneck != nil }) {
		fmt.Fprintln(w, "  "+flusherNote)
	}
	var references []string
	for i := range rows {
		row := &rows[i]
		what, reference, share, note := strings.TrimPrefix(row.What, p.What+": "), "", "", ""
		if row.Share != nil {
			reference, share = row.Metric.Text(*row.Reference), shareText(*row.Share)
			if text := referenceText(row); !slices.Contains(references, text) {
				references = append(references, text)
			}
		}
		if strings.HasSuffix(row.ID, keptRows) {
			what = "  with the second reference, which keeps its bytes"
		}
		if row.Noisy {
			note = "noisy"
		}
		suiteLine(w, "  "+what, row.Metric.Text(*row.Measured), reference, share, note)
		if row.Share == nil && row.Reference != nil {
			suiteLine(w, "    compared with "+row.Baseline, row.Metric.Text(*row.Reference), "", "", "")
		}
		if b := row.Bottleneck; b != nil {
			fmt.Fprintf(w, "    in use: %s\n    %s\n", b.Shares(), b)
		}
		if row.Advice != "" {
			writeWrapped(w, "    ", row.Advice, " ")
		}
		if goals {
			fmt.Fprintf(w, "    %s: %s\n", row.ID, goalText(row))
		}
	}
	for _, text := range references {
		writeWrapped(w, "  ", text, " ")
	}
	if p.Name == "burst" || p.Name == "sustained" {
		writeWrapped(w, "  ", buildingNote, " ")
	}
}

// referenceText returns the sentence that describes the reference of a row.
func referenceText(row *bench.Row) string {
	subject := "The reference"
	if strings.HasSuffix(row.ID, keptRows) {
		subject = "The second reference"
	}
	if strings.HasPrefix(row.ID, runPipelineRows) {
		subject += " of RunPipeline"
	}
	return subject + " is " + row.Baseline + "."
}

func suiteLine(w io.Writer, what, result, reference, share, note string) {
	fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf(suiteRow, what, result, reference, share, note), " "))
}

func shareText(share float64) string {
	if share < 0.01 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", 100*share)
}

func goalText(row *bench.Row) string {
	switch {
	case row.Goal == "":
		return "no goal"
	case row.Holds == nil:
		return "not judged, goal " + row.Goal
	case *row.Holds:
		return "met, goal " + row.Goal
	}
	return "missed, goal " + row.Goal
}

// goalSummary returns how many goals are met.
func goalSummary(r *bench.Report) string {
	met, missed, unknown := 0, 0, 0
	for i := range r.Rows {
		switch row := &r.Rows[i]; {
		case row.Goal == "":
		case row.Holds == nil:
			unknown++
		case *row.Holds:
			met++
		default:
			missed++
		}
	}
	return fmt.Sprintf("Goals: %d met, %d missed, %d not judged.", met, missed, unknown)
}
