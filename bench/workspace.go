package bench

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Content of a workspace: a mark, which identifies it as a workspace, and one directory
// for each trial. Nothing else is ever removed.
const (
	markName    = "oncelog-bench.mark"
	markText    = "Made by oncelog bench, which removes this directory.\n"
	trialPrefix = "trial-"
)

// Errors of a workspace.
var (
	ErrNotOurs   = errors.New("bench: the directory is not the bench's own")
	ErrInUse     = errors.New("bench: another bench works in the directory")
	ErrDiskSpace = errors.New("bench: not enough disk space")
)

// Workspace is the only directory that this package writes to. It is not safe for
// concurrent use.
type Workspace struct {
	dir    string
	mark   *os.File // locked while the workspace is open
	trials int

	*hooks // A pointer keeps Workspace comparable.
}

// hooks has the functions that tests replace.
type hooks struct {
	prepareRound func(dir string, bytes int64) error
}

// OpenWorkspace creates a directory, whose parent must exist, or opens an existing one.
// An existing directory must be empty or an earlier workspace, whose content is removed.
// For any other directory OpenWorkspace returns ErrNotOurs and changes nothing.
func OpenWorkspace(dir string) (*Workspace, error) {
	err := os.Mkdir(dir, 0o755)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if err := checkOwned(dir, entries); err != nil {
		return nil, err
	}
	mark, err := os.OpenFile(filepath.Join(dir, markName), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	w := &Workspace{dir: dir, mark: mark, hooks: &hooks{prepareRound: PrepareRound}}
	if err := control(mark, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: wait for it, or take another one than %s", ErrInUse, dir), mark.Close())
	}
	if _, err := mark.WriteAt([]byte(markText), 0); err != nil {
		return nil, errors.Join(err, w.release())
	}
	if err := w.removeTrials(); err != nil {
		return nil, errors.Join(err, w.release())
	}
	return w, nil
}

// checkOwned returns ErrNotOurs unless the directory is empty or an earlier workspace
// without other files.
func checkOwned(dir string, entries []os.DirEntry) error {
	marked := false
	for _, e := range entries {
		switch name := e.Name(); {
		case name == markName:
			text, err := os.ReadFile(filepath.Join(dir, markName))
			if err != nil {
				return err
			}
			// The mark is empty if an earlier process was killed before it wrote the
			// text.
			marked = string(text) == markText || len(text) == 0
		case e.IsDir() && strings.HasPrefix(name, trialPrefix):
		default:
			return fmt.Errorf("%w: %s holds %s; name one that is new or empty", ErrNotOurs, dir, name)
		}
	}
	if len(entries) > 0 && !marked {
		return fmt.Errorf("%w: %s has no %s; name one that is new or empty", ErrNotOurs, dir, markName)
	}
	return nil
}

// Dir returns the path of the workspace.
func (w *Workspace) Dir() string { return w.dir }

// Check returns ErrDiskSpace unless the file system has space for size bytes and another
// tenth of that.
func (w *Workspace) Check(size int64) error {
	free, err := freeBytes(w.dir)
	if err != nil {
		return err
	}
	if need := size + size/10; free < need {
		return fmt.Errorf("%w: %s needs %s, %s are free; take fewer bytes a round, or another file system", ErrDiskSpace, w.dir, about(need), about(free))
	}
	return nil
}

// freeBytes returns the free space of a file system in bytes.
func freeBytes(dir string) (int64, error) {
	free, _ := vfs.Space(vfs.Machine(), dir)
	if free < 0 {
		return 0, fmt.Errorf("the file system of %s does not say how much is free", dir)
	}
	return free, nil
}

// about formats a number of bytes in a readable unit, rounded.
func about(size int64) string {
	switch f := float64(size); {
	case size >= 1<<40:
		return fmt.Sprintf("%.1f TiB", f/(1<<40))
	case size >= 1<<30:
		return fmt.Sprintf("%.1f GiB", f/(1<<30))
	}
	return fmt.Sprintf("%d MiB", (size+1<<20-1)>>20)
}

// NewDir creates a directory for one measurement. The next call of Run removes it, and so does Close.
func (w *Workspace) NewDir() (string, error) {
	w.trials++
	dir := filepath.Join(w.dir, fmt.Sprintf("%s%d", trialPrefix, w.trials))
	return dir, os.Mkdir(dir, 0o755)
}

func (w *Workspace) removeTrials() error {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), trialPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(w.dir, e.Name())))
		}
	}
	return err
}

// Close removes the content of the workspace, and the directory if nothing else is in it.
// With keep, everything stays until the next OpenWorkspace of the directory.
func (w *Workspace) Close(keep bool) error {
	if keep {
		return w.release()
	}
	err := w.removeTrials()
	if err == nil {
		err = os.Remove(filepath.Join(w.dir, markName))
	}
	err = errors.Join(err, w.release())
	if err != nil {
		return err
	}
	err = os.Remove(w.dir)
	isProvided := errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EBUSY) // by an image, or as a mount point
	if isProvided || errors.Is(err, unix.ENOTEMPTY) {
		return nil
	}
	return err
}

// release unlocks the workspace. Closing the mark is not enough, because a child process that is
// being started has a copy of its descriptor.
func (w *Workspace) release() error {
	err := control(w.mark, func(fd int) error { return unix.Flock(fd, unix.LOCK_UN) })
	return errors.Join(err, w.mark.Close())
}
