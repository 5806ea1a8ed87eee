package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/mainfigure"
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
Outside of the groups burst and cores, rounds that write begin with warm memory.`

const flusherNote = "The flusher is the one goroutine that writes the journal, and can use at most one core."

const noiseNote = `For a row marked noisy, rely only on the range of its rounds. They differed by more than 25%, were
fewer than three, or ran while other programs kept the processors busy. To measure a group again
with longer rounds, run this on an idle machine: oncelog bench suite standard --only `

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

// showMainFigures prints the main figures that were measured.
func showMainFigures(w io.Writer, rows []bench.Row) {
	heading := "\nOn this machine:\n"
	for _, f := range mainfigure.All {
		i := slices.IndexFunc(rows, func(row bench.Row) bool { return row.ID == f.ID && row.Measured != nil })
		if i < 0 {
			continue
		}
		row := &rows[i]
		fmt.Fprint(w, heading)
		heading = ""
		showSentence(w, f.Sentence, row, *row.Measured, row.MeasuredRange)
		if f.Reference != "" && row.Reference != nil {
			showSentence(w, f.Reference, row, *row.Reference, row.ReferenceRange)
		}
	}
}

// showSentence prints one side of a main figure, with the range of its rounds if the row is noisy.
func showSentence(w io.Writer, format string, row *bench.Row, median float64, rounds *bench.Spread) {
	sentence := fmt.Sprintf(format, row.Metric.Text(median))
	switch {
	case !row.Noisy:
		fmt.Fprintf(w, "  %s.\n", sentence)
	case isRange(rounds):
		fmt.Fprintf(w, "  %s\n    (noisy: %s).\n", sentence, roundsText(row.Metric, rounds))
	default:
		fmt.Fprintf(w, "  %s (noisy).\n", sentence)
	}
}

// showRanges prints the ranges of the rounds below a row.
func showRanges(w io.Writer, row *bench.Row) {
	var ranges []string
	if isRange(row.MeasuredRange) {
		ranges = append(ranges, "oncelog "+roundsText(row.Metric, row.MeasuredRange))
	}
	if isRange(row.ReferenceRange) {
		ranges = append(ranges, "reference "+roundsText(row.Metric, row.ReferenceRange))
	}
	if len(ranges) > 0 {
		fmt.Fprintf(w, "      rounds: %s\n", strings.Join(ranges, ", "))
	}
}

func isRange(rounds *bench.Spread) bool { return rounds != nil && rounds.Min < rounds.Max }

func roundsText(m bench.Metric, rounds *bench.Spread) string {
	return m.Text(rounds.Min) + " to " + m.Text(rounds.Max)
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
		if row.Noisy {
			showRanges(w, row)
		}
		if b := row.Bottleneck; b != nil {
			fmt.Fprintf(w, "    in use: %s\n", b.Shares())
			if b.Limit != bench.ResourceUnknown {
				fmt.Fprintf(w, "    %s\n", b)
			}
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
