// Package s3bucket implements bucket.Bucket on Amazon S3 and on servers with the same API. It is the only package
// of the module that imports the AWS SDK.
//
// It uses PutObject, GetObject, ListObjectsV2 and DeleteObject. Each call makes one attempt, because the store
// repeats what fails. A request that makes no progress for 30 seconds fails.
//
// No test runs against Amazon S3. The package relies on these statements of Amazon's documentation, which the model
// in its tests implements:
//   - Gets and listings see every completed put and delete (user guide, data consistency model). The ownership of a
//     prefix depends on that, and so does reading an upload back.
//   - One put takes up to 5 GB (user guide, uploading objects). So there are no multipart uploads.
//   - No partial object is stored, and a body that differs from Content-MD5 is refused (PutObject). So only the end
//     of an upload is read back.
//   - A missing key has the status 403 without s3:ListBucket (GetObject). So after a 403, a listing decides whether
//     the object is missing.
//   - A range beyond the end has the status 416, throttling has 503, and an expired token 400 (error responses).
//   - Keys are in order, a page may be short, and a response with the status 200 may be invalid (ListObjectsV2). So
//     a listing ends only when IsTruncated is false.
package s3bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/oncelog/oncelog/log/bucket"
)

// Options configures a Bucket. With the zero value, the AWS SDK finds everything in its usual places: environment
// variables, the files in ~/.aws, and the role of the pod, container or instance.
type Options struct {
	// Endpoint is the URL of a server other than Amazon S3, such as https://s3.example:9000. Requests to it have
	// the name of the bucket in their path.
	Endpoint string
	// Region is the region of the bucket. If there is none here or in the SDK's configuration, a server other than
	// Amazon S3 gets us-east-1.
	Region string
	// Credentials is called for each request, so wrap a slow provider with aws.NewCredentialsCache.
	Credentials aws.CredentialsProvider
}

const (
	stallMax           = 30 * time.Second
	idleConnectionsMax = 64
	prefixBytesMax     = 255 // With the longest name, a key then has the 1024 bytes that S3 allows.
)

// Open returns the bucket at an address of the form s3://bucket or s3://bucket/prefix. It sends no request.
func Open(ctx context.Context, address string, o Options) (*Bucket, error) {
	if err := o.Validate(address); err != nil {
		return nil, err
	}
	config, err := loadConfig(ctx)
	if err != nil {
		return nil, err
	}
	b := &Bucket{stallMax: stallMax, keys: newKeys(o.Credentials, config.Credentials)}
	b.name, b.prefix = split(address)
	b.client = s3.NewFromConfig(config, func(s *s3.Options) {
		err = o.locate(s)
		s.Credentials, s.Retryer, s.RetryMaxAttempts = b.keys, aws.NopRetryer{}, 0
		// Many servers refuse the SDK's default checksums, or store their framing as data. Put sends Content-MD5.
		s.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		s.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		s.APIOptions = append(s.APIOptions, signPlainly)
		s.HTTPClient = limitedClient{config.HTTPClient.(*awshttp.BuildableClient).WithTimeout(0).
			WithTransportOptions(func(t *http.Transport) { t.MaxIdleConnsPerHost = idleConnectionsMax })}
	})
	if err != nil {
		return nil, err
	}
	return b, nil
}

// locate sets the endpoint and the region of a client. The options override the SDK's configuration.
func (o Options) locate(s *s3.Options) error {
	if o.Endpoint != "" {
		s.BaseEndpoint = &o.Endpoint
	}
	if s.Region = cmp.Or(o.Region, s.Region); s.BaseEndpoint != nil {
		s.Region, s.UsePathStyle = cmp.Or(s.Region, "us-east-1"), true
	}
	if s.Region == "" {
		return errors.New("the region of the bucket is unknown: set AWS_REGION, or the endpoint of a server other than Amazon S3")
	}
	if err := checkEndpoint(aws.ToString(s.BaseEndpoint)); err != nil {
		return fmt.Errorf("in the AWS configuration, %w", err)
	}
	return nil
}

// bucketName is wider than Amazon's rules, because other servers allow more.
var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{2,254}$`)

// Validate returns an error if Open would refuse the form of the address or of the endpoint. The error quotes
// neither, because a mistaken URL may contain a password.
func (o Options) Validate(address string) error {
	name, prefix := split(address)
	switch {
	case !strings.HasPrefix(address, "s3://"):
		return errors.New("the address does not have the form s3://BUCKET/PREFIX")
	case strings.Contains(address, "@"):
		return errors.New("the address contains credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case !bucketName.MatchString(name):
		return errors.New("the name of the bucket needs 3 to 255 letters, digits, '.', '-' or '_'; a server's address belongs in the endpoint")
	case strings.HasSuffix(name, "--x-s3"):
		return errors.New("directory buckets do not list their objects in order: use a general purpose bucket")
	case len(prefix) > prefixBytesMax:
		return fmt.Errorf("the prefix has %d bytes, and the limit is %d", len(prefix)-1, prefixBytesMax-1)
	case prefix != "" && bucket.CheckName(strings.TrimSuffix(prefix, "/")) != nil:
		return errors.New("each part of the prefix needs 1 to 200 letters, digits, '.', '-' or '_', and cannot begin with a dot")
	}
	return checkEndpoint(o.Endpoint)
}

// split returns the name of the bucket, and the prefix, which is empty or ends with a slash.
func split(address string) (name, prefix string) {
	name, prefix, _ = strings.Cut(strings.TrimPrefix(address, "s3://"), "/")
	if prefix != "" && !strings.HasSuffix(prefix, "/") {
		prefix += "/"
	}
	return name, prefix
}

func checkEndpoint(endpoint string) error {
	switch u, err := url.Parse(endpoint); {
	case endpoint == "":
	case strings.Contains(endpoint, "@"):
		return errors.New("the endpoint contains credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.ContainsAny(endpoint, "?#"):
		return errors.New("the endpoint does not have the form https://HOST[:PORT] or http://HOST[:PORT]")
	}
	return nil
}
