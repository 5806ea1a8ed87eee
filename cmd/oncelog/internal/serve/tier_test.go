package serve

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/s3test"
)

func TestMain(m *testing.M) {
	s3test.Isolate()
	os.Exit(m.Run())
}

func TestConfigure_Tier(t *testing.T) {
	s, err := configured(t, `remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=1
remote.log.manager.copy.max.bytes.per.second=2000000
oncelog.tier.checkpoint.interval.ms=3
oncelog.tier.checkpoint.retention.ms=4
oncelog.tier.checkpoint.buffer.bytes=20000000
oncelog.tier.delete.delay.ms=5
oncelog.tier.accept.incomplete=true
oncelog.tier.cache.bytes=60000000
oncelog.tier.read.timeout.ms=7
log.local.retention.ms=8`, nil, "--data", "d", "--tier", "s3://abc/p", "--tier-endpoint", "http://127.0.0.1:0")
	mustSucceed(t, err)
	const ms = time.Millisecond
	want := oncelog.TierOptions{Interval: ms, UploadBytesPerSecond: 2e6, RestorePointInterval: 3 * ms, RestorePointRetention: 4 * ms,
		DeleteDelay: 5 * ms, CacheBytes: 6e7, RestorePointBufferBytes: 2e7, ReadTimeout: 7 * ms, AcceptIncomplete: true}
	if s.options.Store.Tier != want || s.tier.Endpoint != "http://127.0.0.1:0" || s.options.Topics["local.retention.ms"] != "8" ||
		len(s.ignored)+len(s.warnings) > 0 {
		t.Errorf("got %+v", s)
	}
	s, err = configured(t, "oncelog.tier=file:///b\noncelog.tier.checkpoint.interval.ms=-1\nremote.log.manager.copy.max.bytes.per.second=9223372036854775807",
		nil, "--data", "/bb")
	if err != nil || s.options.Store.Tier != (oncelog.TierOptions{RestorePointInterval: -1}) {
		t.Errorf("got %+v, %v", s.options.Store.Tier, err)
	}
}

func TestConfigure_TierMistakes(t *testing.T) {
	for _, c := range []struct{ flags, file, refusal, warning string }{
		{flags: "--data d --tier /mnt/history", refusal: "file:///PATH"},
		{flags: "--data d --tier s3://key:hunter2@abc", refusal: "contains credentials"},
		{flags: "--data d --tier s3://abc --tier-endpoint http://key:hunter2@127.0.0.1", refusal: "contains credentials"},
		{flags: "--data d --tier-endpoint http://key:hunter2@127.0.0.1", refusal: "add --tier"},
		{flags: "--memory --tier s3://abc", refusal: "--memory"},
		{flags: "--data /a --tier file:///a/history", refusal: "overlaps"},
		{flags: "--data /a/data --tier file:///a", refusal: "overlaps"},
		{flags: "--data d --tier s3://abc", file: "remote.log.storage.system.enable=false", refusal: "remove one of them"},
		{flags: "--data d --tier s3://abc", file: "oncelog.tier.checkpoint.interval.ms=0", refusal: "1 or more"},
		{flags: "--data d --tier s3://abc", file: "oncelog.tier.checkpoint.buffer.bytes=16", refusal: "16777216 or more"},
		{flags: "--data d --tier s3://abc", file: "oncelog.tier.checkpoint.buffer.bytes=100000000", refusal: "at most 80"},
		{flags: "--data d", file: "oncelog.tier.checkpoint.interval.ms=1000", refusal: "add --tier"},
		{flags: "--data d", file: "oncelog.tier.checkpoint.interval.ms=-1"},
		// Earlier releases start with these.
		{flags: "--data d", file: "remote.log.storage.system.enable=true", warning: "name a bucket with --tier"},
		{flags: "--data d", file: "remote.log.manager.task.interval.ms=soon", warning: "remote.log.manager.task.interval.ms"},
	} {
		s, err := configured(t, c.file, nil, strings.Fields(c.flags)...)
		if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) || strings.Contains(fmt.Sprint(err), "hunter2") ||
			!strings.Contains(fmt.Sprint(s.warnings, s.ignored), c.warning) {
			t.Errorf("%+v: got %v, %q, %q", c, err, s.warnings, s.ignored)
		}
	}
}

// stoppingLog collects the output of a broker, and stops the broker when it has logged the state of its bucket.
type stoppingLog struct {
	stop func()

	mu   sync.Mutex
	text strings.Builder
}

func (l *stoppingLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(p), "the bucket works") || strings.Contains(string(p), "the bucket cannot be used") {
		l.stop()
	}
	return l.text.Write(p)
}

// TestServe_TierStartup starts brokers on one directory, one after the other.
func TestServe_TierStartup(t *testing.T) {
	server := httptest.NewServer(&s3test.Model{})
	defer server.Close()
	dir := filepath.Join(t.TempDir(), "data")
	for _, c := range []struct {
		dir, url, key string
		starts        bool
		want          string
	}{
		{dir, "s3://history/p", "wrong", false, "check AWS_ACCESS_KEY_ID"},
		{dir, "s3://other/p", s3test.AccessKey, false, "create the bucket"},
		{dir, "s3://history/p", s3test.AccessKey, true, "the bucket works"},
		{dir, "s3://history/p", "revoked", true, "check AWS_ACCESS_KEY_ID"},
		{dir + "2", "s3://history/p", s3test.AccessKey, false, "a prefix of its own"},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", c.key)
		s, err := configured(t, "", nil, "--data", c.dir, "--listen", "127.0.0.1:0", "--tier", c.url, "--tier-endpoint", server.URL)
		mustSucceed(t, err)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		log := &stoppingLog{stop: stop}
		err = s.run(ctx, log, log)
		stop()
		if said := fmt.Sprint(&log.text, err); (err == nil) != c.starts || !strings.Contains(said, c.want) ||
			strings.Contains(said+s.redacted, s3test.SecretKey) {
			t.Errorf("%+v: got %s", c, said)
		}
	}
}
