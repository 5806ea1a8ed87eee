// Package bucket defines the object storage that holds the old segments and the restore points
// of a store, and implements it on a directory. Package s3bucket implements it on S3.
//
// A store never puts two different contents under the name of a segment, a pack or a restore point.
// It overwrites only its own claim, to record a clean stop or to renew the hold of a restore. It
// verifies all that it reads with checksums of its own. A bucket therefore needs no conditional
// writes and no versions.
package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Bucket is a set of named objects. All methods are safe for concurrent use, and return soon
// after their context ends. A method that has returned no longer uses its arguments.
//
// After an error of Put or Delete the change may have been made, or may still be made later.
// Every call that begins after a successful Put or Delete sees the change.
type Bucket interface {
	// Put stores the first size bytes of content under a name, and replaces an object of that
	// name. The object appears whole or not at all, and is durable when Put returns nil. Put may
	// read content more than once. If reading fails, it stores nothing.
	Put(ctx context.Context, name string, content io.ReaderAt, size int64) error
	// Get fills dst with the bytes of an object from position pos on. It returns how many bytes
	// it has read, and the size of the whole object. Without an error, n is less than len(dst)
	// only if the object ends there; it is 0 if pos is at or after the end. With an empty dst,
	// Get returns only the size. It returns ErrNotFound if there is no such object.
	Get(ctx context.Context, name string, pos int64, dst []byte) (n int, size int64, err error)
	// List returns one page of the objects whose names begin with prefix, in the byte order of
	// their names. The first call passes an empty page, and each further call passes the next
	// that the previous one returned. An empty next ends the listing; an empty page does not.
	List(ctx context.Context, prefix, page string) (objects []Object, next string, err error)
	// Delete removes an object. It returns nil if there is none.
	Delete(ctx context.Context, name string) error
	// String returns the address of the bucket for messages, such as s3://bucket/prefix. It
	// contains no secrets.
	String() string
}

// Object describes an object in a listing.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // by the clock of the bucket
}

// Errors of buckets. Test them with errors.Is. Any other error may be temporary.
var (
	// ErrNotFound: the bucket has no object of that name.
	ErrNotFound = errors.New("bucket: no such object")
	// ErrNoBucket: the bucket itself does not exist.
	ErrNoBucket = errors.New("bucket: no such bucket")
	// ErrDenied: the credentials are missing, wrong or expired, or do not allow the request.
	ErrDenied = errors.New("bucket: access denied")
	// ErrThrottled: the server asks for fewer requests. A store repeats the request after more than a second.
	ErrThrottled = errors.New("bucket: too many requests")
	// ErrInvalidName: CheckName refuses the name.
	ErrInvalidName = errors.New("bucket: invalid object name")
)

// Limits of names, which S3 and the usual file systems allow with room for a prefix.
const (
	nameBytesMax = 768
	partBytesMax = 200
)

// CheckName returns ErrInvalidName unless every bucket can store an object of that name. A name
// has parts separated by slashes. Each part consists of ASCII letters, digits and the characters
// "-", "_" and ".", and does not begin with a dot. No name may be the folder of another one.
func CheckName(name string) error {
	if len(name) > nameBytesMax {
		return fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrInvalidName, len(name), nameBytesMax)
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] == '.' || len(part) > partBytesMax || strings.ContainsFunc(part, isForbidden) {
			return fmt.Errorf("%w %q: each part between slashes needs 1 to %d letters, digits, '-', '_' or '.', and cannot begin with a dot",
				ErrInvalidName, name, partBytesMax)
		}
	}
	return nil
}

func isForbidden(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_' || r == '.')
}

// Walk calls visit for each object whose name begins with prefix, over all pages of the listing.
// It stops at the first error of the bucket or of visit, and returns it.
func Walk(ctx context.Context, b Bucket, prefix string, visit func(Object) error) error {
	for page := ""; ; {
		if err := ctx.Err(); err != nil {
			return err
		}
		objects, next, err := b.List(ctx, prefix, page)
		if err != nil {
			return err
		}
		for _, o := range objects {
			if err := visit(o); err != nil {
				return err
			}
		}
		if next == "" {
			return nil
		}
		if next == page {
			return fmt.Errorf("list %q in %v: the server returns the same page again", prefix, b)
		}
		page = next
	}
}
