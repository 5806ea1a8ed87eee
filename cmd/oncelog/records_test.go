package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// shop runs commands against a directory or a broker with these topics:
//
//   - orders has two partitions with the offsets 0 to 9. The record at offset i has the key "k" and i%3, the
//     value "v" and i, and the header "odd" with the value i if i is odd. It is 190-20*i minutes old.
//   - bills has the committed records c0 to c3. Each is followed by its marker, by three aborted records with
//     the value x, and by their marker. An ongoing transaction has written the last record, whose value is o.
//   - prices is compacted. Of 40 records, only a, b and c at the offsets 0, 1 and 39 are left.
type shop struct {
	*testing.T
	where string // the directory, or the flag --server
}

// inShops runs a test with a directory and with three brokers.
func inShops(t *testing.T, test func(s shop)) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) { test(newShop(t)) })
	t.Run("broker", func(t *testing.T) { test(newShop(t).served()) })
}

func newShop(t *testing.T) shop {
	s, ctx, now := shop{t, t.TempDir()}, t.Context(), time.Now()
	store, err := oncelog.Open(s.where, oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS})
	noError(t, err)
	noError(t, errors.Join(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{Partitions: 2}),
		store.CreateTopic(ctx, "bills", oncelog.TopicConfig{}),
		store.CreateTopic(ctx, "prices", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
	p, err := store.NewProducer(ctx, oncelog.ProducerOptions{Linger: -1})
	noError(t, err)
	for n := range 20 {
		i := n / 2
		m := oncelog.Message{Key: fmt.Append(nil, "k", i%3), Value: fmt.Append(nil, "v", i),
			Timestamp: now.Add(time.Duration(20*i-190) * time.Minute)}
		if i%2 == 1 {
			m.Headers = []batch.RecordHeader{{Key: "odd", Value: fmt.Append(nil, i)}}
		}
		_, err := p.SendTo(ctx, oncelog.TopicPartition{Topic: "orders", Index: int32(n % 2)}, m)
		noError(t, errors.Join(err, p.Flush(ctx)))
	}
	for _, key := range "ab" + strings.Repeat("c", 38) {
		_, err := p.Send(ctx, "prices", oncelog.Message{Key: []byte{byte(key)}, Value: []byte{byte(key)}})
		noError(t, err)
	}
	noError(t, p.Close(ctx))
	const limit = 15 * time.Minute
	p, err = store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "till", TransactionTimeout: limit})
	noError(t, err)
	begin := func(values ...string) *oncelog.Txn {
		tx, err := p.Begin(ctx)
		noError(t, err)
		for _, v := range values {
			_, err := tx.Send(ctx, "bills", oncelog.Message{Value: []byte(v), Timestamp: now.Add(-2 * time.Hour)})
			noError(t, errors.Join(err, p.Flush(ctx)))
		}
		return tx
	}
	for i := range 4 {
		noError(t, begin(fmt.Sprint("c", i)).Commit(ctx))
		noError(t, begin("x", "x", "x").Abort(ctx))
	}
	begin("o")
	noError(t, store.Close(ctx))
	s.want(0, "", "compact WHERE --topic prices --active")
	return s
}

// served starts three brokers on the directory.
func (s shop) served() shop {
	b, err := broker.Start(s.where, broker.Options{VirtualBrokers: 3})
	noError(s.T, err)
	s.Cleanup(func() { noError(s.T, b.Close(context.Background())) })
	return shop{s.T, "--server=" + b.Addr()}
}

// want runs a command line, checks its exit status and its standard error, and returns its output.
func (s shop) want(status int, remark, line string, more ...string) string {
	s.Helper()
	args := strings.Fields(line)
	args[slices.Index(args, "WHERE")] = s.where
	var stdout, stderr strings.Builder
	if got := run(append(args, more...), &stdout, &stderr); got != status || !strings.Contains(stderr.String(), remark) {
		s.Fatalf("%s: exit status %d, want %d and %q:\n%s%s", line, got, status, remark, &stdout, &stderr)
	}
	return stdout.String()
}

// column checks one field in the rows of a kind.
func (s shop) column(line, kind, field, want string) {
	s.Helper()
	var got []string
	for _, o := range clitest.ObjectsByKind(s, []byte(s.want(0, "", line+" -o json")))[kind] {
		got = append(got, o.Text(field))
	}
	if strings.Join(got, " ") != want {
		s.Errorf("%s: %s is %v, want %s", line, field, got, want)
	}
}

// offsets checks the committed offsets of a group.
func (s shop) offsets(group, want string) {
	s.Helper()
	s.column("group describe WHERE "+group, "offset", "offset", want)
}

func (s shop) save(content string) (path string) {
	path = filepath.Join(s.TempDir(), "offsets")
	noError(s.T, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func TestConsume_Selection(t *testing.T) {
	sample.Slow(t)
	inShops(t, func(s shop) {
		const uncommitted = " --isolation read_uncommitted"
		for flags, want := range map[string]string{ // The values are sorted.
			"orders --from -2":                            "v8 v8 v9 v9",
			"bills --from -3":                             "c1 c2 c3",
			"bills --from -5" + uncommitted:               "c3 o x x x",
			"bills --from -100":                           "c0 c1 c2 c3",
			"bills --until -1h":                           "c0 c1 c2 c3", // The markers are newer.
			"prices --from -2":                            "b c",
			"prices --until 20":                           "a b",
			"prices,orders --topic prices --from -1":      "c v9 v9",
			"orders --partition 1 --from -1h":             "v7 v8 v9",
			"orders --partition 1 --from -2h --until -1h": "v4 v5 v6",
			"orders --partition 1 --from 2 --until 4":     "v2 v3",
			"orders --partition 1 --from -2 --until 4":    "v2 v3",
			"orders --partition 1 --from 8 --until 99":    "v8 v9",
			"orders --until 0":                            "",
			"orders --partition 0 --key k1 --key k":       "v1 v4 v7",
			"orders --partition 0 --key k1 --from -2":     "v4 v7",
			"orders --partition 0 --key k1 --max 2":       "v1 v4",
			"orders --partition 0 --key k1 --header odd":  "v1 v7",
			"orders --header odd=3":                       "v3 v3",
			"orders --value 5":                            "v5 v5",
			"orders --key-regexp 0$ --value-regexp [2-4]": "v3 v3",
			"bills --key=":                                "",
		} {
			got := strings.Fields(s.want(0, "", "consume WHERE --topic "+flags, "--format", "%v "))
			if slices.Sort(got); strings.Join(got, " ") != want {
				s.Errorf("--topic %s: got %v, want %s", flags, got, want)
			}
		}
		s.column("consume WHERE --topic orders,prices --key a", "record", "topic", "prices")
		pretty := s.want(0, "left out: 9 records that the filters",
			"consume WHERE --topic orders --partition 1 --value 9 --pretty")
		if !regexp.MustCompile(`^# orders-1  offset 9  \S+  key "k0"  headers odd="9"\nv9\n$`).MatchString(pretty) {
			s.Errorf("--pretty prints %q", pretty)
		}
		s.want(2, "absent", "consume WHERE --topic orders,absent")
		s.want(2, "is before --from", "consume WHERE --topic orders --from -1h --until -2h")
		s.want(2, "exclude each other", "consume WHERE --topic orders --until 3 --follow")
	})
}

func TestGroupReset_Targets(t *testing.T) {
	sample.Slow(t)
	inShops(t, func(s shop) {
		s.want(0, "acting on", "group reset WHERE g --topic orders --to -1h")
		s.offsets("g", "7 7")
		s.want(0, "", "group reset WHERE g --topic orders --partition 1 --to latest")
		s.want(0, "", "group reset WHERE h --to-group g")
		s.want(0, "", "group reset WHERE g --by -1h")
		s.offsets("g", "3 6")
		s.want(0, "", "group reset WHERE g --by 30m")
		s.offsets("g", "5 8")
		s.want(0, "", "group reset WHERE g --by -1000d")
		s.offsets("g", "0 0")
		s.want(0, "", "group reset WHERE h --to-group g --topic orders --partition 1")
		s.offsets("h", "7 0")
		s.want(2, "orders-2", "group reset WHERE g --to-file", s.save("orders,0,5\norders,2,5\n"))
		s.want(2, "no group \"absent\"", "group reset WHERE g --to-group absent")
		s.want(2, "no offsets for topic \"bills\"", "group reset WHERE g --to-group h --topic bills")
		s.column("group list WHERE --sort lag", "group", "lag", "20 13")
		s.want(0, "", "group reset WHERE g --to latest")
		s.column("group list WHERE --sort lag", "group", "group", "h g")
	})
}

func TestGroupDescribe_LagOfPipeline(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	store, err := oncelog.Open(s.where, oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS})
	noError(t, err)
	defer func() { noError(t, store.Close(context.Background())) }()
	stuck := errors.New("stuck")
	err = store.RunPipeline(t.Context(), oncelog.PipelineOptions{Group: "g", Topic: "orders"},
		func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
			if r.Index == 1 && r.Offset == 4 {
				return stuck
			}
			return nil
		})
	if !errors.Is(err, stuck) {
		t.Fatalf("the pipeline returned %v, want the error of its handler", err)
	}
	s.column("group describe WHERE g", "offset", "lag", "0 6")
}

// The test runs the command that the error of the pipeline advises.
func TestGroupReset_OvertakenPipeline(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	for _, isServed := range []bool{false, true} {
		s, ctx := newShop(t), t.Context()
		const group = "-the shop"
		var handled []string
		var store *oncelog.Store
		var b *broker.Broker
		if isServed {
			var err error
			b, err = broker.Start(s.where, broker.Options{})
			noError(t, err)
			defer func() { noError(t, b.Close(context.Background())) }()
			store = b.Store()
		}
		within := func(do func() error) (err error) {
			if !isServed {
				store, err = oncelog.Open(s.where, oncelog.Options{Direct: true})
				noError(t, err)
				defer func() { noError(t, store.Close(ctx)) }()
			}
			return do()
		}
		runPipeline := func() error {
			o := oncelog.PipelineOptions{Group: group, Topic: "orders", MoreTopics: []string{"prices"}, StopAtEnd: true}
			return store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
				handled = append(handled, string(r.Value))
				return nil
			})
		}
		err := within(func() error {
			noError(t, runPipeline())
			p, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
			noError(t, errors.Join(err, store.AddPartitions(ctx, "orders", 3)))
			for index, below := range []int64{11, 9, 1} {
				tp := oncelog.TopicPartition{Topic: "orders", Index: int32(index)}
				for _, value := range []string{"first", "second"} {
					_, err := p.SendTo(ctx, tp, oncelog.Message{Value: fmt.Append(nil, value, index)})
					noError(t, errors.Join(err, p.Flush(ctx)))
				}
				noError(t, store.DeleteRecords(ctx, []oncelog.Deletion{{Partition: tp, Below: below}})[0].Err)
			}
			_, err = p.SendAndWait(ctx, "prices", oncelog.Message{Key: []byte("a")})
			noError(t, err)
			handled = nil
			return runPipeline()
		})
		where := map[bool]string{false: s.where, true: "--server HOST:PORT"}[isServed]
		if advice := "oncelog group reset --by 0 " + where + " -- '-the shop'"; err == nil || !strings.HasSuffix(err.Error(), advice) {
			t.Fatalf("the pipeline returns %v, want the advice %s", err, advice)
		}
		if isServed {
			s.where = "--server=" + b.Addr()
		}
		s.want(0, "", "group reset --by 0 WHERE --", group)
		if out := s.want(0, `keeps the tombstones of topic "prices"`, "group describe WHERE --", group); strings.Count(out, "oncelog-pipeline") != 4 {
			t.Errorf("not every offset has kept its mark:\n%s", out)
		}
		noError(t, within(runPipeline))
		slices.Sort(handled)
		if want := []string{"", "first1", "second0", "second1", "second2"}; !slices.Equal(handled, want) {
			t.Errorf("the pipeline has handled %q, want %q", handled, want)
		}
	}
}

func TestGroupReset_OwnOutput(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	s := newShop(t).served()
	s.want(0, "", "group reset WHERE g --to-file", s.save("orders,0,7\norders,1,10\n"))
	for _, format := range []string{"text", "wide", "json"} {
		saved := s.save(s.want(0, "", "group reset WHERE g --by -1h -o "+format))
		s.offsets("g", "3 6")
		s.want(2, `a reset of group "g", not of "other"`, "group reset WHERE other --undo", saved)
		dry := s.save(s.want(0, "", "group reset WHERE g --to latest --dry-run -o "+format))
		s.want(2, "output of a dry run", "group reset WHERE g --undo", dry)
		s.want(0, "", "group reset WHERE g --undo", saved)
		s.offsets("g", "7 10")
		spaced := s.save(s.want(0, "", "group reset WHERE --topic orders --to 1 -o "+format, "two words"))
		s.want(0, "", "group reset WHERE --undo", spaced, "two words")
		s.want(0, "--undo restores", "group reset WHERE g --dry-run --to-file", saved)
		s.want(0, "in 2 of 2 partitions", "group reset WHERE g --dry-run --undo", saved)

		described := s.save(s.want(0, "", "group describe WHERE g -o "+format))
		s.want(0, "it is new", "group reset WHERE "+format+" --to-file", described)
		s.offsets(format, "7 10")

		// Undoing the first offset of a partition deletes it.
		saved = s.save(s.want(0, "", "group reset WHERE g --topic prices --to 1 -o "+format))
		s.offsets("g", "7 10 1")
		s.want(0, "", "group reset WHERE g --undo", saved)
		s.offsets("g", "7 10")
	}
}

func TestTopicTrim(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	s := newShop(t).served()
	starts := func(want string) {
		t.Helper()
		s.column("topic describe orders WHERE", "partition", "log_start", want)
	}
	s.column("topic trim orders WHERE --before -1h --dry-run", "trim", "new_start", "7 7")
	s.want(2, "orders-0 ends at 10", "topic trim orders WHERE --before 11")
	seconds := time.Now().Unix()
	s.want(2, fmt.Sprintf("write @%d000", seconds), fmt.Sprint("topic trim orders WHERE --before ", seconds))
	s.want(0, "", "group reset WHERE slow --topic orders --to 3")
	s.want(0, `group "slow" has not read 4 of the trimmed`, "topic trim orders WHERE --before 5 --dry-run")
	s.want(2, "in the future", "topic trim orders WHERE --before @1700000000000000")
	s.want(2, "give --before", "topic trim orders WHERE")
	s.want(2, "no partition 2", "topic trim orders WHERE --before 1 --partition 0,2")
	s.want(2, "is compacted", "topic trim prices WHERE --before 1 --dry-run")
	starts("0 0")
	s.want(0, "acting on", "topic trim orders WHERE --before 5 --partition 1")
	starts("0 5")
	s.column("topic trim orders WHERE --before -2h", "trim", "offsets", "4 0")
	starts("4 5")
	s.column("consume WHERE --topic orders --partition 1 --from -9", "record", "offset", "5 6 7 8 9")
	s.want(0, "", "topic trim orders WHERE --before latest")
	starts("10 10")
}

func TestTopic_SeveralAndSizes(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	dir := newShop(t)
	var sizes [2]int64
	for i := range sizes {
		info, err := os.Stat(filepath.Join(dir.where, fmt.Sprint("orders-", i), "00000000000000000000.log"))
		noError(t, err)
		sizes[i] = info.Size()
	}
	s := dir.served()
	s.column("topic describe orders WHERE", "partition", "bytes", fmt.Sprint(sizes[0], sizes[1]))
	list := s.want(0, "", "topic list WHERE")
	if !regexp.MustCompile(fmt.Sprintf(`(?m)^orders .* %d$`, sizes[0]+sizes[1])).MatchString(list) {
		t.Errorf("want %d bytes of orders:\n%s", sizes[0]+sizes[1], list)
	}
	out := s.want(2, "2 of 4 topics could not be created", "topic create a orders bad/name z a WHERE")
	if strings.Count(out, "created") != 2 {
		t.Errorf("want two created topics:\n%s", out)
	}
	s.want(2, `no topic "absent"`, "topic delete a absent WHERE")
	s.want(2, `no topic "a"`, "topic describe a WHERE")
	s.column("topic delete z bills WHERE", "change", "topic", "bills z")
}
