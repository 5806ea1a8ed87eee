package bench

import (
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	cases "github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func TestRun_StageNamesTheWorkload(t *testing.T) {
	cases.Slow(t)
	t.Chdir(t.TempDir()) // With Config.FS, the stores have relative paths.
	for _, workload := range []Workload{Append, Dedup, Txn, Offsets, Pipeline, Recovery} {
		var mu sync.Mutex
		var dumps strings.Builder
		want := `"stage":"` + string(workload) + `"`
		look := func(faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if strings.Contains(dumps.String(), want) {
				return nil
			}
			dumps.Reset()
			return pprof.Lookup("goroutine").WriteTo(&dumps, 1)
		}
		w, err := OpenWorkspace(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close(false)
		c := Config{Workload: workload, Level: "fsync", Producers: 2, Rounds: 1, Warmup: 1, Length: time.Millisecond, Bytes: 64 << 10,
			FS: faultfs.New(vfs.Machine(), faultfs.Plan{Hook: look})}
		if _, err := Run(t.Context(), w, c); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(dumps.String(), want) {
			t.Errorf("no goroutine had the label %s", want)
		}
	}
}
