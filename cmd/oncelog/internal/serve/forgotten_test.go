package serve

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// startWith starts a broker with a file of properties, calls use unless that is nil, and stops the broker.
func startWith(t *testing.T, dir, file string, use func(*kadm.Client, *oncelog.Store)) error {
	t.Helper()
	s, err := configured(t, file, nil, "--data", dir, "--default-listen", "127.0.0.1:0", "--topic", "orders,prices:cleanup.policy=compact")
	mustSucceed(t, err)
	s.options.Store.JournalBytes = 1 << 20
	b, err := s.start(t.Context(), dir)
	if err != nil {
		return err
	}
	if use != nil {
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
		mustSucceed(t, err)
		use(kadm.NewClient(client), b.Store())
		client.Close()
	}
	mustSucceed(t, b.Close(t.Context()))
	return nil
}

// changeTimes returns when each entry below a directory was last changed.
func changeTimes(t *testing.T, dir string) map[string]time.Time {
	times := map[string]time.Time{}
	mustSucceed(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		info, statErr := os.Stat(path)
		if statErr == nil {
			times[path] = info.ModTime()
		}
		return errors.Join(err, statErr)
	}))
	return times
}

// advisedProperties returns a file with the properties that an error names for a change that is meant.
func advisedProperties(err error) (file string) {
	for _, advice := range regexp.MustCompile(`if the change is meant, set (.*?) \(in Go`).FindAllStringSubmatch(err.Error(), -1) {
		file += strings.ReplaceAll(advice[1], " and ", "\n") + "\n"
	}
	return file
}

// TestForgottenFile: a start without the file is refused if a default would open or delete. It changes nothing, and
// both the file and the advice let the broker start.
func TestForgottenFile(t *testing.T) {
	sample.Slow(t)
	const (
		authorizer = "authorizer.class.name=StandardAuthorizer\n"
		password   = "listeners=SASL_PLAINTEXT://127.0.0.1:0\noncelog.user.admin=secret\n"
		plain      = "listeners=PLAINTEXT://127.0.0.1:0\n"
	)
	addACL := func(admin *kadm.Client, _ *oncelog.Store) {
		results, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:payroll").AllowHosts("*").Topics("orders").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
		mustSucceed(t, err)
		mustSucceed(t, results[0].Err)
	}
	addUser := func(admin *kadm.Client, _ *oncelog.Store) {
		results, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
		mustSucceed(t, errors.Join(err, results.Error()))
	}
	addUserAsEarlierRelease := func(admin *kadm.Client, store *oncelog.Store) {
		addUser(admin, store)
		mustSucceed(t, store.SetProperty(t.Context(), datadir.SafeguardsProperty, ""))
	}
	for _, c := range []struct {
		name, file, next string
		use              func(*kadm.Client, *oncelog.Store)
		want             string // in the error; "": the next start is not refused
	}{
		{name: "ACL", file: authorizer + "allow.everyone.if.no.acl.found=true", use: addACL, want: "authorizer.class.name"},
		{name: "ACL and a chosen listener", file: authorizer + "super.users=User:ANONYMOUS", next: plain, use: addACL, want: "authorizer.class.name"},
		{name: "authorizer without an ACL", file: authorizer, want: "authorizer.class.name"},
		{name: "password", file: password, want: "authenticate"},
		{name: "users of an earlier release", file: plain, use: addUserAsEarlierRelease, want: "authenticate"},
		{name: "no retention", file: "log.retention.hours=-1", want: "log.retention.ms=-1"},
		{name: "long retention", file: "log.retention.hours=169", want: "log.retention.ms=608400000"},
		{name: "compaction", file: "log.cleanup.policy=compact", want: "log.cleanup.policy=compact"},
		{name: "compaction and a chosen retention", file: "log.cleanup.policy=compact", next: "log.retention.ms=1000", want: "log.cleanup.policy=compact"},
		{name: "no cleanup", file: "log.cleanup.policy=", want: "log.cleanup.policy=,"},
		{name: "tombstones", file: "log.cleaner.delete.retention.ms=86400001", want: "prices"},
		{name: "compaction lag", file: "log.cleaner.min.compaction.lag.ms=1", want: "prices"},
		{name: "offsets", file: "offsets.retention.minutes=10081", want: "offsets.retention.minutes=10081"},
		{name: "timers", file: "oncelog.timers=later:orders", want: "oncelog.timers=none"},
		{name: "all", file: password + authorizer + "log.cleanup.policy=compact\nlog.retention.ms=-1\noffsets.retention.minutes=20000", want: "Also"},

		{name: "authorizer that protects nothing", file: authorizer + "allow.everyone.if.no.acl.found=true"},
		{name: "users that were never asked for", use: addUser},
		{name: "chosen listener", file: password, next: plain},
		{name: "default listener that may do nothing", file: password, next: authorizer},
		{name: "chosen timers", file: "oncelog.timers=later:orders,retries:orders", next: "oncelog.timers=later:orders"},
		{name: "chosen retention", file: "log.retention.ms=-1\noffsets.retention.minutes=20000", next: "log.retention.hours=168\noffsets.retention.minutes=1"},
		{name: "retention of compacted topics", file: "log.retention.ms=-1\nlog.cleanup.policy=compact", next: "log.cleanup.policy=compact"},
		{name: "defaults that keep more", file: "log.retention.hours=1\nlog.retention.bytes=1000\nlog.local.retention.ms=1000\n" +
			"log.cleanup.policy=compact,delete\nlog.cleaner.delete.retention.ms=1\noffsets.retention.minutes=1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			mustSucceed(t, startWith(t, dir, c.file, c.use))
			before := changeTimes(t, dir)
			err := startWith(t, dir, c.next, nil)
			if c.want == "" {
				mustSucceed(t, err)
				mustSucceed(t, startWith(t, dir, c.next, nil))
				return
			}
			if !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want a refusal with %q", err, c.want)
			}
			if !maps.EqualFunc(before, changeTimes(t, dir), time.Time.Equal) {
				t.Error("the refused start has changed the directory")
			}
			mustSucceed(t, startWith(t, dir, c.file, nil))
			mustSucceed(t, startWith(t, dir, c.next+"\n"+advisedProperties(err), nil))
			if hasACL := strings.HasPrefix(c.name, "ACL"); !hasACL { // The change is recorded, so one start with the advice is enough.
				mustSucceed(t, startWith(t, dir, c.next, nil))
			}
		})
	}
}
