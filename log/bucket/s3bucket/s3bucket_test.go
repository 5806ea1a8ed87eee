package s3bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/internal/test/s3test"
	"github.com/oncelog/oncelog/log/bucket"
)

func TestMain(m *testing.M) {
	s3test.Isolate()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError checks the kind of an error, if kind is not nil, and parts of its text.
func wantError(t *testing.T, err, kind error, texts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("there is no error, want %v with %q", kind, texts)
	}
	for _, k := range []error{bucket.ErrNotFound, bucket.ErrNoBucket, bucket.ErrDenied, bucket.ErrThrottled, kind} {
		if k != nil && errors.Is(err, k) != (k == kind) {
			t.Errorf("got %v, want the kind %v", err, kind)
		}
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%q lacks %q", err, text)
		}
	}
	if strings.Contains(err.Error(), s3test.SecretKey) {
		t.Errorf("%q has the secret key", err)
	}
}

func serve(t *testing.T, h http.Handler) (endpoint string) {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func open(t *testing.T, endpoint, prefix string) *Bucket {
	t.Helper()
	b, err := Open(t.Context(), "s3://"+s3test.Bucket+"/"+prefix, Options{Endpoint: endpoint})
	must(t, err)
	return b
}

func proxy(t *testing.T, endpoint string) *s3test.Proxy {
	p, err := s3test.StartProxy(endpoint)
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	return p
}

func put(ctx context.Context, b *Bucket, name string, content []byte) error {
	return b.Put(ctx, name, bytes.NewReader(content), int64(len(content)))
}

func random(n int) []byte {
	content := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(content) // It never fails.
	return content
}

func names(t *testing.T, b *Bucket, prefix string) (all []string) {
	t.Helper()
	must(t, bucket.Walk(t.Context(), b, prefix, func(o bucket.Object) error {
		all = append(all, o.Name)
		return nil
	}))
	return all
}

// TestBucket_Contract runs against the model of S3, and in make tier also against SeaweedFS.
func TestBucket_Contract(t *testing.T) {
	t.Run("model", func(t *testing.T) { checkContract(t, serve(t, &s3test.Model{}), 10) })
	t.Run("model that hides missing keys", func(t *testing.T) { checkContract(t, serve(t, &s3test.Model{HideMissing: true}), 10) })
	t.Run("SeaweedFS", func(t *testing.T) {
		if os.Getenv("WEED") == "" {
			t.Skip("make tier runs this test")
		}
		server, err := s3test.StartSeaweed(t.TempDir())
		must(t, err)
		defer func() { must(t, server.Close()) }()
		must(t, server.CreateBucket(s3test.Bucket))
		checkContract(t, server.Endpoint, 1100)
	})
}

func checkContract(t *testing.T, endpoint string, listed int) {
	t.Run("ranges", func(t *testing.T) { checkRanges(t, open(t, endpoint, "ranges")) })
	t.Run("missing", func(t *testing.T) { checkMissing(t, open(t, endpoint, "missing")) })
	t.Run("listing", func(t *testing.T) { checkListing(t, endpoint, listed) })
	t.Run("faults", func(t *testing.T) { checkFaults(t, endpoint) })
}

func checkRanges(t *testing.T, b *Bucket) {
	for _, size := range []int{0, 1, 100, 300 << 10} {
		content, name := random(size), fmt.Sprint("a/", size)
		must(t, put(t.Context(), b, name, content))
		for _, r := range [][2]int{{0, 0}, {0, 1}, {0, size}, {0, size + 1}, {size / 2, 7}, {max(size-1, 0), 2}, {size, 1}, {size + 5, 1}, {math.MaxInt, 2}} {
			dst := make([]byte, r[1])
			want := content[min(r[0], size):]
			want = want[:min(len(want), len(dst))]
			n, whole, err := b.Get(t.Context(), name, int64(r[0]), dst)
			if err != nil || whole != int64(size) || !bytes.Equal(dst[:n], want) {
				t.Errorf("%d bytes at %d of %d: got %d bytes of %d, %v", r[1], r[0], size, n, whole, err)
			}
		}
	}
}

func checkMissing(t *testing.T, b *Bucket) {
	must(t, put(t.Context(), b, "gone", nil))
	must(t, put(t.Context(), b, "gone.index", nil))
	must(t, b.Delete(t.Context(), "gone"))
	must(t, b.Delete(t.Context(), "gone"))
	for _, name := range []string{"gone", "never/there"} {
		for _, dst := range [][]byte{nil, {0}} {
			_, _, err := b.Get(t.Context(), name, 0, dst)
			wantError(t, err, bucket.ErrNotFound, "s3://history/missing/"+name)
		}
	}
	wantError(t, put(t.Context(), b, "../other", nil), bucket.ErrInvalidName)
}

func checkListing(t *testing.T, endpoint string, count int) {
	b := open(t, endpoint, "list")
	must(t, put(t.Context(), open(t, endpoint, "list2"), "neighbour", nil))
	var want []string
	for i := range count {
		want = append(want, fmt.Sprintf("%d/%04d", i%3, i))
		must(t, put(t.Context(), b, want[i], []byte("abc")))
	}
	slices.Sort(want)
	if got := names(t, b, ""); !slices.Equal(got, want) {
		t.Errorf("got %d names, want %d: %.200q", len(got), len(want), fmt.Sprint(got))
	}
	objects, next, err := b.List(t.Context(), "1/0001", "")
	if err != nil || next != "" || len(objects) != 1 || objects[0].Size != 3 || objects[0].Modified.IsZero() {
		t.Errorf("got %v, %q, %v", objects, next, err)
	}
	if got := names(t, b, "none/"); got != nil {
		t.Errorf("got %q below an unused prefix", got)
	}
}

// zeros is content of any size that needs no memory.
type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}

func TestPut_Streams(t *testing.T) {
	size := int64(32 << 20)
	if os.Getenv("WEED") != "" { // make tier has the time
		size = 2<<30 + 1
	}
	var received atomic.Int64
	b := open(t, serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body) // An error shows in the count.
		received.Store(n)
	})), "")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	must(t, b.Put(t.Context(), "large", zeros{}, size))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; received.Load() != size || allocated > 8<<20 {
		t.Errorf("the server has received %d of %d bytes, and %d were allocated", received.Load(), size, allocated)
	}
}

// readerAt is a function as an io.ReaderAt.
type readerAt func(p []byte, pos int64) (int, error)

func (f readerAt) ReadAt(p []byte, pos int64) (int, error) { return f(p, pos) }

func TestPut_BadContentStoresNothing(t *testing.T) {
	model, broken := &s3test.Model{}, errors.New("broken disk")
	b := open(t, serve(t, model), "")
	wantError(t, b.Put(t.Context(), "short", strings.NewReader("abc"), 4), io.ErrUnexpectedEOF)
	wantError(t, b.Put(t.Context(), "negative", zeros{}, -1), nil, "the size is -1")
	for failing := range int64(2) {
		var reads atomic.Int64
		wantError(t, b.Put(t.Context(), "failing", readerAt(func(p []byte, _ int64) (int, error) {
			if reads.Add(1) > failing {
				return 0, broken
			}
			return len(p), nil
		}), 4), broken)
	}
	var reads atomic.Int64
	wantError(t, b.Put(t.Context(), "changing", readerAt(func(p []byte, _ int64) (int, error) {
		p[0] = byte(reads.Add(1))
		return len(p), nil
	}), 4), nil, "BadDigest")
	if keys := model.Keys(); len(keys) > 0 {
		t.Errorf("the bucket has %q", keys)
	}
}

type paced struct{ bytes atomic.Int64 }

func (c *paced) Unpaced() io.ReaderAt { return zeros{} }

func (c *paced) ReadAt(p []byte, pos int64) (int, error) {
	c.bytes.Add(int64(len(p)))
	return zeros{}.ReadAt(p, pos)
}

func TestPut_PacesOnlyWhatItSends(t *testing.T) {
	var content paced
	must(t, open(t, serve(t, &s3test.Model{}), "").Put(t.Context(), "a", &content, 1000))
	if n := content.bytes.Load(); n != 1000 {
		t.Errorf("%d bytes were paced, want 1000", n)
	}
}

// TestBucket_StrangeResponses checks that no response passes for data, for a missing object or for the end of a listing.
func TestBucket_StrangeResponses(t *testing.T) {
	page := func(text string) string { return "<ListBucketResult>" + text + "</ListBucketResult>" }
	for _, c := range []struct {
		operation          string
		status             int
		contentRange, body string
		want               string
	}{
		{"list", 200, "", "", "not an S3 listing"},
		{"list", 200, "", "<html><body>Welcome</body></html>", "not an S3 listing"},
		{"list", 404, "", "404 page not found", "not an S3 listing"},
		{"list", 200, "", "<ListBucketResult><IsTruncated>false</IsTruncated><Contents>", "status 200"},
		{"list", 200, "", page("<IsTruncated>true</IsTruncated>"), "continuation token"},
		{"list", 200, "", page("<IsTruncated>false</IsTruncated><Contents><Key>x</Key></Contents>"), "another prefix"},
		{"list", 200, "", page("<IsTruncated>false</IsTruncated><Name>" + strings.Repeat("x", documentBytesMax) + "</Name>"), "too large"},
		{"get", 404, "", "404 page not found", "status 404"},
		{"get", 200, "", "0123456789", "must support ranges"},
		{"get", 206, "bytes 1-2/10", "12", "must support ranges"},
		{"get", 206, "bytes 4-4/10", "4", "unexpected EOF"},
		{"get", 206, "bytes 4-5/*", "45", "invalid Content-Range"},
		{"get", 500, "", "<Error><Code>X</Code><Message>" + strings.Repeat("long\n", 1000) + "</Message></Error>", "status 500, X: long long"},
	} {
		b := open(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if c.contentRange != "" {
				w.Header().Set("Content-Range", c.contentRange)
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		})), "p")
		var err error
		if c.operation == "list" {
			_, _, err = b.List(t.Context(), "", "")
		} else {
			_, _, err = b.Get(t.Context(), "a", 4, make([]byte, 2))
		}
		wantError(t, err, nil, c.want)
		if len(err.Error()) > 2*quotedBytesMax || strings.Contains(err.Error(), "\n") {
			t.Errorf("the error is not one short line: %.1000q", err)
		}
	}
}

// TestGet_DeniedIsNotMissing checks that an object that may be listed but not read does not count as lost.
func TestGet_DeniedIsNotMissing(t *testing.T) {
	model := &s3test.Model{}
	b := open(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s3test.Kind(r) != "GET" {
			model.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AccessDenied</Code></Error>")
	})), "")
	must(t, put(t.Context(), b, "a", nil))
	_, _, err := b.Get(t.Context(), "a", 0, nil)
	wantError(t, err, bucket.ErrDenied, "s3:GetObject")
}

func TestPut_KMSKeyDeniesAccess(t *testing.T) {
	b := open(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AccessDenied</Code><Message>not authorized to perform: kms:GenerateDataKey</Message></Error>")
	})), "")
	wantError(t, put(t.Context(), b, "a", nil), bucket.ErrDenied, "kms:Decrypt")
}
