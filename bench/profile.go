package bench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"sync/atomic"
	"time"
)

// Files of a directory of profiles.
const (
	cpuProfile   = "cpu.pprof"
	heapProfile  = "heap.pprof"
	mutexProfile = "mutex.pprof"
	blockProfile = "block.pprof"
	traceProfile = "trace.out"
)

// Sampling rates of contention: one of mutexFraction lock conflicts, and one wait per
// blockRate of waiting time.
const (
	mutexFraction = 100
	blockRate     = 10 * time.Microsecond
)

// traceMax is the largest duration of the execution trace, which grows by megabytes per
// second.
const traceMax = 10 * time.Second

// isProfiling is set from StartProfiles to Stop. A process records one profile at a time.
var isProfiling atomic.Bool

// Profiles records all profiles of the process. Recording costs time: ignore figures that
// were measured meanwhile. Profiles is not safe for concurrent use.
type Profiles struct {
	dir       string
	cpu       *os.File
	trace     *os.File
	traceStop *time.Timer
}

// StartProfiles starts recording into a directory, which it creates if necessary. It
// returns fs.ErrExist if the directory already has files with the names of profiles.
func StartProfiles(dir string) (*Profiles, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	for _, name := range []string{cpuProfile, heapProfile, mutexProfile, blockProfile, traceProfile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return nil, fmt.Errorf("%s: %w; name another directory for profiles", filepath.Join(dir, name), os.ErrExist)
		}
	}
	p := &Profiles{dir: dir}
	var err error
	if p.cpu, err = p.file(cpuProfile); err != nil {
		return nil, err
	}
	if p.trace, err = p.file(traceProfile); err != nil {
		return nil, errors.Join(err, p.cpu.Close())
	}
	err = pprof.StartCPUProfile(p.cpu)
	if err == nil {
		if err = trace.Start(p.trace); err != nil {
			pprof.StopCPUProfile()
		}
	}
	if err != nil {
		return nil, errors.Join(err, p.cpu.Close(), p.trace.Close())
	}
	runtime.SetMutexProfileFraction(mutexFraction)
	runtime.SetBlockProfileRate(int(blockRate))
	p.traceStop = time.AfterFunc(traceMax, trace.Stop)
	isProfiling.Store(true)
	return p, nil
}

func (p *Profiles) file(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(p.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
}

// Stop stops recording and writes the remaining profiles.
func (p *Profiles) Stop() error {
	isProfiling.Store(false)
	pprof.StopCPUProfile()
	p.traceStop.Stop()
	trace.Stop() // does nothing if the trace has already stopped
	err := errors.Join(p.cpu.Close(), p.trace.Close())
	runtime.GC() // the heap profile shows the state at the last garbage collection
	for _, one := range []struct{ file, profile string }{{heapProfile, "allocs"}, {mutexProfile, "mutex"}, {blockProfile, "block"}} {
		err = errors.Join(err, p.write(one.file, func(w io.Writer) error { return pprof.Lookup(one.profile).WriteTo(w, 0) }))
	}
	runtime.SetMutexProfileFraction(0)
	runtime.SetBlockProfileRate(0)
	return err
}

func (p *Profiles) write(name string, write func(io.Writer) error) error {
	f, err := p.file(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
