package s3bucket

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/test/s3test"
	"github.com/oncelog/oncelog/log/bucket"
)

// checkFaults plays each fault of the proxy on each operation that it affects.
func checkFaults(t *testing.T, endpoint string) {
	p, direct, content := proxy(t, endpoint), open(t, endpoint, "faults"), random(2<<20)
	b, ctx := open(t, p.Endpoint, "faults"), t.Context()
	must(t, put(ctx, b, "old", content))
	operations := map[string]func() error{
		"PUT":    func() error { return put(ctx, b, "new", content) },
		"GET":    func() error { _, _, err := b.Get(ctx, "old", 0, make([]byte, len(content))); return err },
		"LIST":   func() error { _, _, err := b.List(ctx, "", ""); return err },
		"DELETE": func() error { return b.Delete(ctx, "none") },
	}
	all := []string{"PUT", "GET", "LIST", "DELETE"}
	for _, c := range []struct {
		fault s3test.Fault
		kinds []string
		want  error
	}{
		{s3test.InternalError, all, nil},
		{s3test.SlowDown, all, bucket.ErrThrottled},
		{s3test.ExpiredToken, all, bucket.ErrDenied},
		{s3test.Hang, all, errStalled},
		{s3test.HangInBody, all[:3], errStalled},
		{s3test.CutBody, all[:3], nil},
		{s3test.FlipBit, all[:1], nil},
		{s3test.LoseResponse, all, nil},
	} {
		if b.stallMax = stallMax; c.want == errStalled {
			b.stallMax = 50 * time.Millisecond
		}
		p.SetFaults(func(*http.Request) s3test.Fault { return c.fault })
		for _, kind := range c.kinds {
			t.Run(c.fault.String()+" "+kind, func(t *testing.T) { wantError(t, operations[kind](), c.want, "s3://history/faults/") })
		}
		if _, _, err := direct.Get(ctx, "new", 0, nil); errors.Is(err, bucket.ErrNotFound) == (c.fault == s3test.LoseResponse) {
			t.Errorf("after a put with %v, the object has the error %v", c.fault, err)
		}
	}
}

func TestBucket_OneAttempt(t *testing.T) {
	p := proxy(t, serve(t, &s3test.Model{}))
	p.SetFaults(func(*http.Request) s3test.Fault { return s3test.SlowDown })
	t.Setenv("AWS_MAX_ATTEMPTS", "5")
	wantError(t, open(t, p.Endpoint, "").Delete(t.Context(), "a"), bucket.ErrThrottled)
	if n := p.Requests()["DELETE"]; n != 1 {
		t.Errorf("there were %d requests", n)
	}
}

func TestBucket_Cancel(t *testing.T) {
	p := proxy(t, serve(t, &s3test.Model{}))
	ctx, cancel := context.WithCancel(t.Context())
	p.SetFaults(func(*http.Request) s3test.Fault {
		cancel()
		return s3test.Hang
	})
	wantError(t, put(ctx, open(t, p.Endpoint, ""), "a", []byte("a")), context.Canceled)
}

// slow delays each read.
type slow time.Duration

func (d slow) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(d))
	return len(p), nil
}

func TestRequest_SlowIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := (&Bucket{stallMax: stallMax}).begin(t.Context())
		defer r.end()
		for _, body := range []io.Reader{&requestBody{content: slow(2 * stallMax), request: r}, responseBody{slow(stallMax / 2), r}} {
			if _, err := io.ReadFull(iotest.OneByteReader(body), make([]byte, 10)); err != nil || r.ctx.Err() != nil {
				t.Fatalf("%T: %v, %v", body, err, r.ctx.Err())
			}
		}
		synctest.Sleep(stallMax + 1)
		wantError(t, r.explain(io.EOF), errStalled, "for 30s")
	})
}
