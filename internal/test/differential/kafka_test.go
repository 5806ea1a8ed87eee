//go:build differential

package differential

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/replay"
)

var (
	seedFlag     = flag.Uint64("differential.seed", 0, "the seed of the first sequence; 0: a random one")
	durationFlag = flag.Duration("differential.duration", 3*time.Minute, "how long sequences are played; 0: only that of the seed")
	restartsFlag = flag.Int("differential.restarts", 2, "how many sequences restart the brokers")
	shrinksFlag  = flag.Int("differential.shrinks", 60, "how many sequences are played to shrink one difference")
	outFlag      = flag.String("differential.out", "../../../bin/differential", "the directory for the recordings of differences")
	portFlag     = flag.Int("differential.port", 0, "the first of seven ports to use; 0: free ones")
	sharesFlag   = flag.Bool("differential.shares", false, "play the sequences of share groups and new versions, which need Kafka 4.4, and not the others")
	keepFlag     = flag.String("differential.keep", "", "a directory for Kafka, which then goes on running for the next run; needs the port")
)

// Set by TestMain.
var (
	theKafka     *kafka
	ourPorts     addresses
	cleanerPorts []int // of the Kafka of TestCleaners
	interrupted  context.Context
)

// reported has the kinds of differences for which a test has failed.
var reported = map[string]bool{}

func TestMain(m *testing.M) {
	flag.Parse()
	if *seedFlag == 0 {
		*seedFlag = 1 + rand.Uint64N(1<<32)
	}
	var stop func()
	interrupted, stop = signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code, err := withKafka(m)
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "differential:", err)
		code = 1
	}
	os.Exit(code)
}

// withKafka starts Kafka, and runs the tests.
func withKafka(m *testing.M) (code int, err error) {
	work, err := os.MkdirTemp("", "oncelog-differential")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	p, err := ports(*portFlag, 7)
	if err != nil {
		return 0, err
	}
	theKafka, ourPorts = &kafka{addresses{p[0], p[1]}, p[2], *keepFlag}, addresses{p[3], p[4]}
	cleanerPorts = p[5:]
	if *keepFlag == "" {
		theKafka.dir = filepath.Join(work, "kafka")
		defer func() { err = errors.Join(err, theKafka.script("kill")) }()
	} else if _, err := os.Stat(filepath.Join(*keepFlag, "pid")); err == nil {
		return m.Run(), nil
	}
	fmt.Println("starting Apache Kafka")
	if err := theKafka.start(); err != nil {
		return 0, fmt.Errorf("%w\nThe tests need Java 25 or newer, and Maven the first time", err)
	}
	return m.Run(), nil
}

// build returns the file of the command, built with invariants and these flags.
func build(t *testing.T, flags ...string) string {
	binary := filepath.Join(t.TempDir(), "oncelog")
	runGo(t, slices.Concat([]string{"build", "-tags", "invariants", "-o", binary}, flags, []string{"./cmd/oncelog"})...)
	return binary
}

// buildWithBugs returns the file of a command that has the seeded bugs.
func buildWithBugs(t *testing.T) string {
	dir := t.TempDir()
	runGo(t, "run", "./internal/test/bugs", dir)
	return build(t, "-overlay", filepath.Join(dir, "overlay.json"))
}

// runGo runs the go command in the root of the module.
func runGo(t *testing.T, args ...string) {
	cmd := exec.CommandContext(interrupted, "go", args...)
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

// startRun starts oncelog serve, with a seeded bug or none, to compare it with Kafka.
func startRun(t *testing.T, binary, bug, out string) *Run {
	ours := &serve{addresses: ourPorts, binary: binary, dir: t.TempDir(), bug: bug, more: []string{"log.cleaner.enable=false"}}
	if err := ours.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := ours.stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		} else if t.Failed() {
			t.Logf("the end of the log of oncelog serve:\n%s", ours.log())
		}
	})
	intended, err := replay.ReadIntended(intendedFile)
	if err != nil {
		t.Fatal(err)
	}
	if out, err = filepath.Abs(out); err != nil {
		t.Fatal(err)
	}
	r, err := NewRun(Config{Kafka: theKafka, Ours: ours, Shares: *sharesFlag, Intended: intended, Patience: 20 * time.Second, Shrinks: *shrinksFlag, Dir: out, Progress: os.Stdout})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// coveringMax is the number of sequences after which a version that was never sent is an error,
// even if the time is up.
const coveringMax = 1000

// TestKafka compares oncelog serve with Apache Kafka.
func TestKafka(t *testing.T) {
	r := startRun(t, build(t), "", *outFlag)
	seed := *seedFlag
	fmt.Printf("SEED=%d\n", seed)
	var err error
	for i := 0; i < *restartsFlag && !*sharesFlag && err == nil; i++ { // first, while Kafka has little to recover
		err = errors.Join(interrupted.Err(), r.Restart(seed+uint64(100*i), []string{"kill", "clean"}[i%2]))
	}
	if end := time.Now().Add(*durationFlag); err == nil {
		err = r.Explore(interrupted, seed, func(n int) bool {
			if *durationFlag == 0 {
				return n == 1
			}
			return time.Now().After(end) && (len(r.Missing()) == 0 || n >= coveringMax)
		})
	}
	if err := errors.Join(err, r.Summarize()); err != nil {
		t.Error(err)
	}
	for _, f := range r.Found {
		reported[f.Kind] = true
		t.Errorf("%s\n%s", f.Text, f.File)
	}
	if missing := r.Missing(); len(missing) > 0 && *durationFlag > 0 {
		t.Errorf("never sent: %v", missing)
	}
	if n := len(r.Unreliable); n > 2+r.Sequences()/20 {
		t.Errorf("%d of %d sequences are not reliable", n, r.Sequences())
	}
}
