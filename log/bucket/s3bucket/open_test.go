package s3bucket

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/oncelog/oncelog/internal/test/s3test"
	"github.com/oncelog/oncelog/log/bucket"
)

func TestOpen_Addresses(t *testing.T) {
	for address, want := range map[string]string{"s3://abc": "s3://abc", "s3://abc/": "s3://abc", "s3://a.b-c/x/y/": "s3://a.b-c/x/y"} {
		if b, err := Open(t.Context(), address, Options{}); err != nil || b.String() != want {
			t.Errorf("%s: got %v, %v", address, b, err)
		}
	}
	const secret = s3test.SecretKey
	for _, c := range [][3]string{
		{"abc/x", "", "s3://BUCKET/PREFIX"}, {"s3://", "", "3 to 255"}, {"s3://127.0.0.1:9000/abc", "", "belongs in the endpoint"},
		{"s3://key:" + secret + "@abc", "", "AWS_ACCESS_KEY_ID"}, {"s3://abc/x?secret=" + secret, "", "each part"},
		{"s3://abc//x", "", "each part"}, {"s3://abc//", "", "each part"}, {"s3://abc/../x", "", "each part"},
		{"s3://abc/" + strings.Repeat("x/", 128), "", "255 bytes, and the limit is 254"}, {"s3://abc--use1-az4--x-s3", "", "directory buckets"},
		{"s3://abc", "127.0.0.1:9000", "https://HOST"}, {"s3://abc", "http://127.0.0.1?" + secret, "https://HOST"},
		{"s3://abc", "http://key:" + secret + "@127.0.0.1", "AWS_ACCESS_KEY_ID"},
	} {
		_, err := Open(t.Context(), c[0], Options{Endpoint: c[1]})
		wantError(t, err, nil, c[2])
	}
}

// TestOptions_Locate creates no client, so that no test has one for Amazon's own endpoint.
func TestOptions_Locate(t *testing.T) {
	wantError(t, Options{}.locate(&s3.Options{}), nil, "AWS_REGION")
	amazon, other := s3.Options{Region: "eu-west-1"}, s3.Options{}
	must(t, Options{Region: "eu-north-1"}.locate(&amazon))
	must(t, Options{Endpoint: "http://127.0.0.1:0"}.locate(&other))
	if amazon.UsePathStyle || amazon.BaseEndpoint != nil || amazon.Region != "eu-north-1" || !other.UsePathStyle || other.Region != "us-east-1" {
		t.Errorf("got %+v and %+v", amazon, other)
	}
}

func probe(t *testing.T, b *Bucket) error {
	_, _, err := b.List(t.Context(), "", "")
	return err
}

func TestBucket_Mistakes(t *testing.T) {
	endpoint := serve(t, &s3test.Model{})
	for _, c := range []struct {
		address string
		o       Options
		kind    error
		want    string
	}{
		{"s3://other", Options{Endpoint: endpoint}, bucket.ErrNoBucket, "create the bucket"},
		{"s3://history", Options{Endpoint: endpoint, Region: "eu-west-1"}, bucket.ErrNoBucket, "region of the bucket, which is us-east-1"},
		{"s3://history", Options{Endpoint: endpoint, Credentials: credentials.NewStaticCredentialsProvider("wrong", s3test.SecretKey, "")},
			bucket.ErrDenied, "check AWS_ACCESS_KEY_ID"},
		{"s3://history", Options{}, nil, "dial tcp 127.0.0.1:0"}, // from AWS_ENDPOINT_URL
	} {
		b, err := Open(t.Context(), c.address, c.o)
		must(t, err)
		wantError(t, probe(t, b), c.kind, c.want)
	}
}

func TestOpen_PrivateAuthority(t *testing.T) {
	server := httptest.NewUnstartedServer(&s3test.Model{})
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	wantError(t, probe(t, open(t, server.URL, "")), nil, "AWS_CA_BUNDLE")
	file := filepath.Join(t.TempDir(), "authority.pem")
	must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", file)
	checkRanges(t, open(t, server.URL, ""))
}

func withoutKeys(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
}

func TestKeys_Missing(t *testing.T) {
	withoutKeys(t)
	wantError(t, probe(t, open(t, serve(t, &s3test.Model{}), "")), bucket.ErrDenied, "there are no credentials")
}

func TestKeys_ProcessOutputIsNotQuoted(t *testing.T) {
	withoutKeys(t)
	file := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(file, []byte("[default]\ncredential_process = echo "+s3test.SecretKey+"\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", file)
	wantError(t, probe(t, open(t, serve(t, &s3test.Model{}), "")), bucket.ErrDenied, "credential_process")
}

func TestKeys_ReplacedFile(t *testing.T) {
	withoutKeys(t)
	file := filepath.Join(t.TempDir(), "credentials")
	write := func(key string) {
		must(t, os.WriteFile(file, fmt.Appendf(nil, "[default]\naws_access_key_id=%s\naws_secret_access_key=%s\n", key, s3test.SecretKey), 0o600))
	}
	write("revoked")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	b := open(t, serve(t, &s3test.Model{}), "")
	wantError(t, probe(t, b), bucket.ErrDenied)
	write(s3test.AccessKey)
	b.keys.reloaded.Store(new(time.Now().Add(time.Hour)))
	wantError(t, probe(t, b), bucket.ErrDenied)
	b.keys.reloaded.Store(new(time.Now().Add(-reloadInterval)))
	must(t, probe(t, b))
}

// temporaryKeys returns credentials in the formats of a container's source and of a credential_process.
func temporaryKeys(lifetime time.Duration) []byte {
	return fmt.Appendf(nil, `{"Version": 1, "AccessKeyId": %q, "SecretAccessKey": %q, "Token": "t", "Expiration": %q}`,
		s3test.AccessKey, s3test.SecretKey, time.Now().Add(lifetime).Format(time.RFC3339))
}

// TestKeys_RenewedBeforeExpiry has a server on loopback in the place of a container's source of credentials. The SDK
// waits for up to 90 seconds after a renewal has failed, so the first attempt must come while more time is left.
func TestKeys_RenewedBeforeExpiry(t *testing.T) {
	for name, renew := range map[string]http.HandlerFunc{
		"the renewal succeeds": func(w http.ResponseWriter, _ *http.Request) { w.Write(temporaryKeys(time.Hour)) },
		"the renewal fails":    func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "no credentials") },
	} {
		t.Run(name, func(t *testing.T) {
			withoutKeys(t)
			var requests atomic.Int64
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) == 1 {
					w.Write(temporaryKeys(4 * time.Minute))
					return
				}
				renew(w, r)
			})))
			b := open(t, serve(t, &s3test.Model{}), "")
			for range 4 {
				must(t, probe(t, b))
			}
			if n := requests.Load(); n != 2 {
				t.Errorf("credentials were requested %d times, want 2", n)
			}
		})
	}
}

func TestKeys_ProcessRenewedBeforeExpiry(t *testing.T) {
	withoutKeys(t)
	output, file := filepath.Join(t.TempDir(), "output"), filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(file, []byte("[default]\ncredential_process = cat "+output+"\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", file)
	must(t, os.WriteFile(output, temporaryKeys(30*time.Second), 0o600))
	b := open(t, serve(t, &s3test.Model{}), "")
	must(t, probe(t, b))

	must(t, os.WriteFile(output, temporaryKeys(time.Hour), 0o600))
	keys, err := b.keys.Retrieve(t.Context())
	must(t, err)
	if left := time.Until(keys.Expires); left < time.Minute {
		t.Errorf("credentials are used that expire in %v", left)
	}
}

func TestKeys_SourceUnavailable(t *testing.T) {
	withoutKeys(t)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "busy", http.StatusServiceUnavailable)
	})))
	wantError(t, probe(t, open(t, serve(t, &s3test.Model{}), "")), nil, "the source of the credentials is unavailable")
}
