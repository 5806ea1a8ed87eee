// Package s3test has S3 servers for tests, all on loopback: a real SeaweedFS, a small model of S3 in memory, and a
// proxy that adds latency and faults to either.
//
// Every process that can open an S3 bucket must call [Isolate] first, or be started with [Environment]. The AWS SDK
// then finds only fixed keys, and contacts neither AWS nor a metadata service.
//
// "make test-ci" runs the client against the model only, and no test runs against Amazon S3. The client relies on
// these statements of Amazon's documentation, which the model implements:
//   - User guide, data consistency model: gets and listings see every completed put and delete. The ownership
//     of a prefix and reading an upload back rely on that.
//   - User guide, uploading objects: one put takes up to 5 GB. So there are no multipart uploads.
//   - PutObject: no partial object is stored, and a body that differs from Content-MD5 is refused. So only the
//     end of an upload is read back.
//   - GetObject: a missing key is status 403 without s3:ListBucket. So after a 403, a listing decides whether
//     the object is missing.
//   - Error responses: a range beyond the end is status 416, throttling is 503, and an expired token is 400.
//   - ListObjectsV2: keys are in order, a page may be short, and a response with status 200 may be invalid. So
//     a listing ends only with IsTruncated set to false.
package s3test

import (
	"os"
	"strings"
)

// The keys and the region that the servers accept.
const (
	AccessKey = "oncelog-test-key"
	SecretKey = "oncelog-test-secret"
	Region    = "us-east-1"
)

// nowhere is an endpoint on which no server can listen.
const nowhere = "http://127.0.0.1:0"

// Environment returns the variables for a child process, as NAME=VALUE.
func Environment() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_REGION=" + Region,
		"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true", "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + nowhere, "AWS_ENDPOINT_URL=" + nowhere,
	}
}

// Isolate replaces the AWS variables of this process with those of [Environment]. It panics if it cannot.
func Isolate() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			if err := os.Unsetenv(name); err != nil {
				panic(err)
			}
		}
	}
	for _, variable := range Environment() {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
}
