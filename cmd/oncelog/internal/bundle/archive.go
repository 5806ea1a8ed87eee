package bundle

import (
	"archive/zip"
	"fmt"
	"io"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// summaryFile is the file of the archive that names the missing parts.
const summaryFile = "summary.txt"

// writeArchive writes the summary and the parts that were collected.
func writeArchive(w io.Writer, results []result, began time.Time) error {
	summary := fmt.Appendf(nil, "Collected at %s by oncelog %s.\n\n", began.UTC().Format(time.RFC3339), ui.Version())
	var collected []result
	for _, r := range results {
		if r.err != nil {
			summary = fmt.Appendf(summary, "%s: missing: %s\n", r.path, r.problem())
			continue
		}
		summary = fmt.Appendf(summary, "%s: %d bytes\n", r.path, len(r.content))
		collected = append(collected, r)
	}
	archive := zip.NewWriter(w)
	for _, r := range append(collected, result{path: summaryFile, content: summary}) {
		file, err := archive.CreateHeader(&zip.FileHeader{Name: r.path, Method: zip.Deflate, Modified: began})
		if err != nil {
			return err
		}
		if _, err := file.Write(r.content); err != nil {
			return err
		}
	}
	return archive.Close()
}
