package main

import (
	"os"
	"reflect"
	"regexp"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

func TestConfigure_SameWorkAsReadme(t *testing.T) {
	results, err := os.ReadFile("../../../bench/results.json")
	if err != nil {
		t.Fatal(err)
	}
	leads := regexp.MustCompile(`"figure": "pipeline: RunPipeline",.*"lead"`).Match(results)
	measured := regexp.MustCompile(`"label": "pipeline", "commands": \["oncelog bench pipeline --bytes 1GiB --rounds \d+ --durability fsync"`).Match(results)
	if !leads || !measured {
		t.Fatal("the README's first figure has another command now; give its settings to the first workload")
	}
	want, err := bench.Config{Workload: bench.Pipeline, Bytes: 1 << 30}.Normalize()
	if err != nil {
		t.Fatal(err)
	}
	c, isShortened := configure(workloads[0].config, time.Second, func(int64) error { return nil })
	if got, err := c.Normalize(); err != nil || isShortened || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestConfigure_SmallDisk(t *testing.T) {
	c, isShortened := configure(workloads[0].config, time.Second, func(int64) error { return bench.ErrDiskSpace })
	if e := c.Estimate(); !isShortened || e.Disk > 4<<30 {
		t.Errorf("shortened: %t, and it needs %v", isShortened, e)
	}
}
