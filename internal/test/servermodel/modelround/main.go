// Command modelround runs one round of a row on the modelled server, and prints its result as JSON. Command
// servermodel starts it.
//
// It must be built with "-tags faketime" and without cgo. Go's runtime then has a virtual clock, which jumps to
// the next timer whenever all goroutines wait. That runtime also puts a binary header before each piece of output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/servermodel/load"
	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

func main() {
	cores := flag.Int("cores", 1, "the number of cores that the store sees")
	gbps := flag.Float64("drive", 1, "the drive's bandwidth in GB/s")
	flag.Parse()
	if err := run(flag.Arg(0), *cores, nvme.Server(*gbps)); err != nil {
		fmt.Fprintln(os.Stderr, "modelround:", err)
		os.Exit(1)
	}
}

func run(row string, cores int, costs nvme.Costs) error {
	if !hasVirtualClock() {
		return errors.New("the clock is real: build this program with CGO_ENABLED=0 and -tags faketime")
	}
	work, err := load.Parse(row)
	if err != nil {
		return err
	}
	store, err := open(nvme.NewFS(costs), cores)
	if err != nil {
		return err
	}
	ctx := context.Background()
	result, err := work.Run(ctx, store, &costs)
	if err := errors.Join(err, store.Close(ctx)); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

func hasVirtualClock() bool {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return false
	}
	hasTag := slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "faketime")
	})
	return hasTag && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "0"})
}

// open opens a store that takes its settings from so many cores. Afterwards the program runs on one thread,
// which makes the order of its goroutines independent of the machine's load.
func open(fsys *nvme.FS, cores int) (*oncelog.Store, error) {
	// With several threads, the garbage collector can wait for a time that never comes.
	percent := debug.SetGCPercent(-1)
	defer debug.SetGCPercent(percent)
	runtime.GOMAXPROCS(cores)
	defer runtime.GOMAXPROCS(1)
	return oncelog.Open("/store", oncelog.Options{FS: fsys})
}
