package bench

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/basics/mounts"
)

// Machine describes the machine on which figures were measured. Fields that cannot be
// determined are empty.
type Machine struct {
	CPU        string  `json:"cpu"`
	Cores      int     `json:"cores"`      // available to the program
	GOMAXPROCS int     `json:"gomaxprocs"` // used by the program
	Arch       string  `json:"arch"`
	OS         string  `json:"os"`
	Kernel     string  `json:"kernel"`
	Go         string  `json:"go"`
	Memory     int64   `json:"memory_bytes"`
	FileSystem string  `json:"file_system"` // its type, such as ext4
	Mount      string  `json:"mount"`       // mount options
	Device     string  `json:"device"`      // name, such as nvme0n1
	Model      string  `json:"model"`       // of the device
	Rotational bool    `json:"rotational"`
	WriteCache string  `json:"write_cache"`  // as the kernel reports it: "write back" needs flushes
	FlushP50   float64 `json:"flush_p50_us"` // a write of 4 KiB and a flush, in a file that was written before
	FlushP99   float64 `json:"flush_p99_us"`

	// CPUGeneration is a text such as "family 6, model 143, stepping 8". Virtual machines give the same name to processors
	// of different generations.
	CPUGeneration string `json:"cpu_generation,omitempty"`
}

// Processor returns the name of the processor, with its generation if that is known.
func (m Machine) Processor() string {
	if m.CPUGeneration == "" {
		return m.CPU
	}
	return m.CPU + " (" + m.CPUGeneration + ")"
}

// Warning returns a sentence if the file system makes figures with fsync durability meaningless, and otherwise "".
func (m Machine) Warning() string {
	if m.FileSystem != "tmpfs" && m.FileSystem != "ramfs" {
		return ""
	}
	return "The files were in memory (" + m.FileSystem + "), so nothing was flushed to a disk, not even with fsync durability."
}

// ThisMachine describes this machine. It measures about 100 flushes in the workspace.
func ThisMachine(ctx context.Context, w *Workspace) (Machine, error) {
	cpuinfo := readText("/proc/cpuinfo")
	m := Machine{
		CPU: cpuModel(cpuinfo), CPUGeneration: cpuGeneration(cpuinfo), Cores: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0),
		Arch: runtime.GOARCH, OS: runtime.GOOS, Go: runtime.Version(), Memory: memoryOf(readText("/proc/meminfo")),
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		m.Kernel = unix.ByteSliceToString(u.Release[:])
	}
	var s unix.Stat_t
	if absolute, err := filepath.Abs(w.dir); err == nil && unix.Stat(absolute, &s) == nil {
		id := uint64(s.Dev)
		m.describeDevice(absolute, unix.Major(id), unix.Minor(id))
	}
	return m, m.measureFlush(ctx, w)
}

// readText returns the content of a small file, or "" if it cannot be read.
func readText(name string) string {
	b, err := os.ReadFile(name)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// cpuModel returns the CPU model from the text of /proc/cpuinfo. On arm64 the text has
// only numbers.
func cpuModel(text string) string {
	part := ""
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, ":")
		switch strings.TrimSpace(key) {
		case "model name":
			return strings.TrimSpace(value)
		case "CPU implementer", "CPU part":
			part = strings.TrimSpace(part + " " + strings.TrimSpace(value))
		}
		if strings.TrimSpace(line) == "" && part != "" {
			break
		}
	}
	return part
}

// cpuGeneration returns the numbers that identify the first x86 processor in the text of /proc/cpuinfo. It leaves out the
// frequency, which can change from one moment to the next.
func cpuGeneration(text string) string {
	first, _, _ := strings.Cut(text, "\n\n")
	var numbers []string
	for line := range strings.Lines(first) {
		key, value, _ := strings.Cut(line, ":")
		key = strings.TrimPrefix(strings.TrimSpace(key), "cpu ")
		if key == "family" || key == "model" || key == "stepping" {
			numbers = append(numbers, key+" "+strings.TrimSpace(value))
		}
	}
	return strings.Join(numbers, ", ")
}

// memoryOf returns the size of the memory in bytes from the text of /proc/meminfo.
func memoryOf(text string) int64 {
	return field(text, "MemTotal:") << 10
}

// field returns the number after a name at the start of a line, or 0 if there is none.
func field(text, name string) int64 {
	for line := range strings.Lines(text) {
		rest, found := strings.CutPrefix(line, name)
		if !found {
			continue
		}
		number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		n, _ := strconv.ParseInt(number, 10, 64) // 0 if there is none
		return n
	}
	return 0
}

func (m *Machine) describeDevice(path string, major, minor uint32) {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	if all, err := mounts.Read(os.DirFS("/")); err == nil {
		on := mounts.Containing(all, path)
		m.FileSystem, m.Mount, m.Device = on.Kind, on.Options, filepath.Base(on.Source)
	}
	dir, err := filepath.EvalSymlinks(deviceLink(major, minor))
	if err != nil {
		return // the file system has no block device
	}
	m.Device = filepath.Base(dir)
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir) // these properties belong to the disk
	}
	m.Model = strings.TrimSpace(readText(filepath.Join(dir, "device/vendor")) + " " + readText(filepath.Join(dir, "device/model")))
	m.Rotational = readText(filepath.Join(dir, "queue/rotational")) == "1"
	m.WriteCache = readText(filepath.Join(dir, "queue/write_cache"))
}

// machineFlushes is the number of flushes that measureFlush measures.
const machineFlushes = 100

func (m *Machine) measureFlush(ctx context.Context, w *Workspace) error {
	dir, err := w.NewDir()
	if err != nil {
		return err
	}
	f := rawFlush{rawFile: rawFile{name: filepath.Join(dir, "flush"), state: Written}}
	if err := f.open(ctx); err != nil {
		return err
	}
	defer f.close()
	histogram, block := newHistogram(), make([]byte, 4096)
	for range machineFlushes {
		if err := ctx.Err(); err != nil {
			return err
		}
		start := time.Now()
		if err := f.append(ctx, writer{}, block); err != nil {
			return err
		}
		record(histogram, time.Since(start))
	}
	l := latencyOf(histogram)
	m.FlushP50, m.FlushP99 = l.P50, l.P99
	return nil
}

// deviceLink returns the directory in which the kernel describes a block device.
func deviceLink(major, minor uint32) string {
	return "/sys/dev/block/" + strconv.FormatUint(uint64(major), 10) + ":" + strconv.FormatUint(uint64(minor), 10)
}
