// Package profile stores named connections in the user's configuration directory. Each profile is a
// file of Kafka's client properties that only its owner can read. The file "selected" names the
// profile that commands use by default.
package profile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/basics/textfile"
)

const (
	extension     = ".properties"
	selectionFile = "selected"
)

// validName excludes paths, hidden files and anything that needs quotes in a shell.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// Store is a directory of profiles. The directory need not exist.
type Store struct{ dir string }

// Locate returns the user's store.
func Locate() (Store, error) {
	if dir := os.Getenv(settings.ProfileDirVariable); dir != "" {
		absolute, err := filepath.Abs(dir)
		return Store{absolute}, err
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return Store{}, fmt.Errorf("there is no directory for profiles: %w; set %s", err, settings.ProfileDirVariable)
	}
	return Store{filepath.Join(dir, "oncelog", "profiles")}, nil
}

// File returns the path of a profile, which need not exist.
func (s Store) File(name string) (string, error) {
	if !validName.MatchString(name) {
		return "", fmt.Errorf("%.100q is not a profile name: want up to 64 letters, digits, dots, dashes "+
			"and underscores, with a letter or digit first", name)
	}
	return filepath.Join(s.dir, name+extension), nil
}

// Names returns the names of all profiles.
func (s Store) Names() (names []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if name, found := strings.CutSuffix(e.Name(), extension); found && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// Load reads a profile. Its relative paths start at the directory of profiles.
func (s Store) Load(name string) (*settings.Properties, error) {
	file, err := s.File(name)
	if err != nil {
		return nil, err
	}
	p, err := settings.Read(file, os.Environ())
	if err != nil {
		return nil, explain(name, err)
	}
	p.ResolvePaths(s.dir)
	if info, err := os.Stat(file); err == nil && info.Mode()&0o077 != 0 && runtime.GOOS != "windows" {
		p.Warn("%s is accessible to other users: run 'chmod 600' on it", file)
	}
	return p, nil
}

// explain returns the error of an operation on the file of a profile.
func explain(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no profile %q: see 'oncelog profile list'", name)
	}
	return fmt.Errorf("profile %q: %w", name, err)
}

// Save writes a profile. It fails if the profile exists, unless replace is set.
func (s Store) Save(name string, content []byte, replace bool) error {
	file, err := s.File(name)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(file); err == nil && !replace {
		return fmt.Errorf("profile %q exists: add --replace to overwrite all of it", name)
	}
	return s.write(file, content)
}

// Delete removes a profile. If it was selected, no profile is selected afterwards.
func (s Store) Delete(name string) error {
	file, err := s.File(name)
	if err != nil {
		return err
	}
	selected, err := s.Selected()
	if err == nil && selected == name {
		err = s.Deselect()
	}
	if err != nil {
		return err
	}
	if err := os.Remove(file); err != nil {
		return explain(name, err)
	}
	return nil
}

// Selected returns the name of the selected profile, or "" if there is none.
func (s Store) Selected() (string, error) {
	content, err := settings.ReadFile(filepath.Join(s.dir, selectionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(textfile.Decode(content))), err
}

// Select makes a profile the default.
func (s Store) Select(name string) error {
	if _, err := s.Load(name); err != nil {
		return err
	}
	return s.write(filepath.Join(s.dir, selectionFile), []byte(name+"\n"))
}

// Deselect leaves commands without a default profile.
func (s Store) Deselect() error {
	if err := os.Remove(filepath.Join(s.dir, selectionFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// write replaces a file atomically. Other users cannot read it at any time.
func (s Store) write(file string, content []byte) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(s.dir, ".new-*") // with mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
