package dump

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// Dump knows every file of package layout, and reports garbage in those that have a check.
func TestDump_EveryRow(t *testing.T) {
	for _, row := range slices.Concat(layout.Root, layout.Partition) {
		if row.IsDir() {
			continue
		}
		path := "data/" + regexp.MustCompile(`<\w+>`).ReplaceAllString(row.Name, "1")
		disk := memFiles(t, map[string][]byte{path: []byte(strings.Repeat("garbage\\u\xff\n", 40))})
		stdout, stderr, code := dumpOf(t, disk, "json", path)
		if strings.Contains(stderr, "does not know") || (code != 0) != (row.Damage != layout.Unchecked) {
			t.Errorf("%s: exit code %d, output %.200q, errors %q", row.Name, code, stdout, stderr)
		}
	}
}

func TestDump_IdleTimes(t *testing.T) {
	f := producerstate.NewIdleFile(producerstate.Run{}, 0)
	record := make([]byte, 54)
	record[7], record[53] = 7, 200
	disk := memFiles(t, map[string][]byte{"t-0/oncelog.idle": f.Seal(append(f.Header(), record...))})
	stdout, _, code := dumpOf(t, disk, "json", "t-0/oncelog.idle")
	if code != 0 || !strings.Contains(stdout, `"producer_id":7,"idle_ms":200`) {
		t.Errorf("exit code %d, output %q", code, stdout)
	}
}
