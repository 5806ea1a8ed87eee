// Package bucketurl opens the bucket that a command line names. It is the only package of the command that knows
// the kinds of buckets.
package bucketurl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/bucket/s3bucket"
)

// Location is the address of a bucket.
type Location struct {
	URL      string // s3://bucket/prefix or file:///path
	Endpoint string // of a server other than Amazon S3
}

// AddEndpointFlag adds the flag --tier-endpoint.
func (l *Location) AddEndpointFlag(f *pflag.FlagSet) {
	f.StringVar(&l.Endpoint, "tier-endpoint", "", "`URL` of the S3 server, if it is not Amazon S3, such as https://s3.example:9000")
}

// Validate checks the form of the location. Its errors quote neither URL, and a valid location has no secret.
func (l Location) Validate() error {
	switch {
	case strings.HasPrefix(l.URL, "s3://"):
		return s3bucket.Options{Endpoint: l.Endpoint}.Validate(l.URL)
	case !strings.HasPrefix(l.URL, "file:"):
		return errors.New("the bucket's URL must be s3://BUCKET/PREFIX or file:///PATH")
	case l.Dir() == "":
		return errors.New("the URL of a directory must be file:///PATH, with three slashes, and with %, ? and # written as %25, %3F and %23")
	case l.Endpoint != "":
		return errors.New("an endpoint needs a URL that begins with s3://")
	}
	return nil
}

// Dir returns the directory of a valid file URL, and "" for any other URL.
func (l Location) Dir() string {
	u, err := url.Parse(l.URL)
	if err != nil || !strings.HasPrefix(l.URL, "file:///") || strings.ContainsAny(l.URL, "?#") {
		return ""
	}
	if filepath.VolumeName(u.Path[1:]) != "" { // as in file:///C:/history
		return filepath.Clean(u.Path[1:])
	}
	return filepath.Clean(u.Path)
}

// Connect returns the bucket without sending a request to it.
func (l Location) Connect(ctx context.Context) (bucket.Bucket, error) {
	if err := l.Validate(); err != nil {
		return nil, err
	}
	if dir := l.Dir(); dir != "" {
		d, err := bucket.NewDir(nil, dir)
		if err != nil {
			return nil, err
		}
		return d, nil
	}
	return s3bucket.Open(ctx, l.URL, s3bucket.Options{Endpoint: l.Endpoint})
}

// CreateDir creates the directory of a file URL if it is missing. Its parent must exist, so that a mistyped path or
// a disk that is not mounted is noticed.
func (l Location) CreateDir() error {
	dir := l.Dir()
	if _, err := os.Stat(dir); dir == "" || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// Restore points contain password hashes. The nodes of a cluster may create the directory at the same time.
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: create its parent directory, or mount the disk", err)
	}
	return vfs.Machine().SyncDir(filepath.Dir(dir))
}

const openMax = time.Minute

// Open returns the bucket after it has answered a request. It writes nothing.
func (l Location) Open(ctx context.Context) (bucket.Bucket, error) {
	b, err := l.Connect(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	if err := Probe(ctx, b); err != nil {
		return nil, err
	}
	return b, nil
}

const (
	probeAttempts = 6
	probeBackoff  = 50 * time.Millisecond // It doubles after each attempt.
)

// Probe checks that the bucket can be listed. It repeats the request a few times, unless the error IsMistake.
func Probe(ctx context.Context, b bucket.Bucket) error {
	for attempt := 0; ; attempt++ {
		_, _, err := b.List(ctx, "probe/", "") // No store uses this prefix, so the response is small.
		if err == nil || IsMistake(err) || attempt == probeAttempts-1 {
			return err
		}
		if wait.Sleep(ctx, probeBackoff<<attempt) != nil {
			return err
		}
	}
}

// IsMistake reports whether an error is caused by the credentials or by the location, so that waiting does not help.
func IsMistake(err error) bool {
	return errors.Is(err, bucket.ErrDenied) || errors.Is(err, bucket.ErrNoBucket)
}
