package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Dir is a Bucket in a directory, usually on another disk or on a network file system. Each object
// is a file that only its owner can read, because restore points contain password hashes.
type Dir struct {
	fs    FS
	root  string
	calls chan struct{} // has an element for each call that uses the file system
}

const (
	// callsMax limits the goroutines that a hanging file system can block.
	callsMax = 64
	// copyBytes is the size of one read or write of a file. It is small, because each of many concurrent requests
	// has such a buffer in addition to its caller's.
	copyBytes = 128 << 10
	// createTries is how often Put creates a folder that a concurrent Delete removes.
	createTries = 8
)

// FS is a file system, such as an oncelog.MemFS. It is the same type as oncelog.FS.
type FS = storage.FS

// NewDir returns the bucket in a directory of a file system, or of the machine if fsys is nil. It
// does not touch the directory. The methods return ErrNoBucket while the directory does not exist, and
// never create it, because its disk may not be mounted.
func NewDir(fsys FS, dir string) (*Dir, error) {
	if fsys == nil {
		absolute, err := filepath.Abs(dir)
		if err != nil {
			return nil, fmt.Errorf("open the bucket %s: %w", dir, err)
		}
		fsys, dir = vfs.Machine(), absolute
	}
	return &Dir{fs: fsys, root: filepath.Clean(dir), calls: make(chan struct{}, callsMax)}, nil
}

// String returns the directory as a file URL.
func (d *Dir) String() string { return "file://" + filepath.ToSlash(d.root) }

func (d *Dir) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// checkRoot returns ErrNoBucket if the directory of the bucket is missing.
func (d *Dir) checkRoot() error {
	info, err := d.fs.Stat(d.root)
	if isMissing(err) || err == nil && !info.IsDir() {
		return fmt.Errorf("%w: %s is not a directory; create it, or mount its disk", ErrNoBucket, d.root)
	}
	return err
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// call is one method call of a Dir. It runs on a goroutine of its own, because nothing interrupts a
// file system that hangs.
type call struct {
	ctx context.Context
	mu  sync.Mutex // held while the goroutine uses the arguments of the method
}

// useArguments calls use, unless the method may have returned.
func (c *call) useArguments(use func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.ctx.Err(); err != nil {
		return err
	}
	return use()
}

// run returns the error of do, or that of ctx if it ends first. The caller may read what do has
// written only if the result is nil.
func (d *Dir) run(ctx context.Context, verb, name string, do func(*call) error) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
			err = fmt.Errorf("%w: %w", ErrDenied, err)
		}
		if err != nil {
			err = fmt.Errorf("%s %v/%s: %w", verb, d, name, err)
		}
	}()
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case d.calls <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	c, done := &call{ctx: ctx}, make(chan error, 1)
	go func() { // ends with its last call of the file system
		defer func() { <-d.calls }()
		done <- do(c)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return c.useArguments(nil) // it waits for a use in progress, and returns the error of ctx
	}
}

// Put writes a temporary file, syncs it, and renames it.
func (d *Dir) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return d.run(ctx, "put", name, func(c *call) error {
		temporary := d.path(path.Join(path.Dir(name), temporaryPrefix+rand.Text()))
		f, err := d.create(name, temporary)
		if err != nil {
			return err
		}
		if err = errors.Join(c.write(f, content, size), f.Close()); err == nil {
			err = d.fs.Rename(temporary, d.path(name))
		}
		if err != nil {
			return errors.Join(err, d.fs.Remove(temporary))
		}
		for folder := path.Dir(name); ; folder = path.Dir(folder) { // each of them may be new
			if err := d.fs.SyncDir(d.path(folder)); err != nil || folder == "." {
				return err
			}
		}
	})
}

// create creates the temporary file for an object, and the folders that it needs.
func (d *Dir) create(name, temporary string) (f storage.File, err error) {
	for range createTries {
		if f, err = d.fs.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err := d.checkRoot(); err != nil {
			return nil, err
		}
		for i := range name {
			if name[i] != '/' {
				continue
			}
			if err := d.fs.Mkdir(d.path(name[:i]), 0o700); err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	return f, err
}

// write copies size bytes of content to a file, and syncs the file.
func (c *call) write(f storage.File, content io.ReaderAt, size int64) error {
	if size < 0 {
		return fmt.Errorf("the size %d is negative", size)
	}
	buffer := bufpool.Get(int(min(size, copyBytes)))
	defer bufpool.Put(buffer)
	for pos := int64(0); pos < size; pos += copyBytes {
		part := buffer.B[:min(size-pos, copyBytes)]
		err := c.useArguments(func() error {
			if n, err := content.ReadAt(part, pos); n < len(part) {
				return fmt.Errorf("read byte %d of the content: %w", pos+int64(n), err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if _, err := f.WriteAt(part, pos); err != nil {
			return err
		}
	}
	return f.Sync()
}

// Get reads a part of a file.
func (d *Dir) Get(ctx context.Context, name string, pos int64, dst []byte) (int, int64, error) {
	if err := CheckName(name); err != nil {
		return 0, 0, err
	}
	var n int
	var size int64
	err := d.run(ctx, "get", name, func(c *call) error {
		if pos < 0 {
			return fmt.Errorf("the position %d is negative", pos)
		}
		f, err := d.open(name)
		if err != nil {
			return err
		}
		if size, err = f.Size(); err == nil {
			n = int(min(int64(len(dst)), max(size-pos, 0)))
			err = c.read(f, pos, dst[:n])
		}
		return errors.Join(err, f.Close())
	})
	if err != nil {
		return 0, 0, err
	}
	return n, size, nil
}

// open opens the file of an object, or returns ErrNotFound.
func (d *Dir) open(name string) (f storage.File, err error) {
	info, err := d.fs.Stat(d.path(name))
	if err == nil && !info.Mode().IsRegular() {
		return nil, ErrNotFound
	}
	if err == nil {
		f, err = d.fs.Open(d.path(name))
	}
	if !isMissing(err) {
		return f, err
	}
	if err := d.checkRoot(); err != nil {
		return nil, err
	}
	return nil, ErrNotFound
}

// read fills dst from a file. It reads through a buffer, because a read may outlast the call.
func (c *call) read(f storage.File, pos int64, dst []byte) error {
	buffer := bufpool.Get(min(len(dst), copyBytes))
	defer bufpool.Put(buffer)
	for done := 0; done < len(dst); done += copyBytes {
		part := buffer.B[:min(len(dst)-done, copyBytes)]
		if n, err := f.ReadAt(part, pos+int64(done)); n < len(part) {
			return err
		}
		err := c.useArguments(func() error {
			copy(dst[done:], part)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Delete removes a file, and the folders that become empty.
func (d *Dir) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return d.run(ctx, "delete", name, func(*call) error {
		if err := d.fs.Remove(d.path(name)); isMissing(err) {
			return d.checkRoot()
		} else if err != nil {
			return err
		}
		if err := d.fs.SyncDir(d.path(path.Dir(name))); err != nil && !isMissing(err) {
			return err
		}
		for folder := name; strings.Contains(folder, "/"); {
			if folder = path.Dir(folder); d.fs.Remove(d.path(folder)) != nil {
				break // it is not empty
			}
		}
		return nil
	})
}
