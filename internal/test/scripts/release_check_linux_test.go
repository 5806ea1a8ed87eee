package scripts

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

const (
	check = "scripts/release-check.sh"
	first = "first a 1 - echo first >>bin/ran"
	last  = "last a 2 git,bash echo last >>bin/ran"
	ran   = "xargs <bin/ran"
)

func TestReleaseCheck_Failure(t *testing.T) {
	c := newClone(t, first, "broken a 4 - echo the reason; test -e bin/fixed", last)
	head := c.head()
	c.want(1, check, "the reason", "SUITE TRACK COMMIT TOOK PLANNED RESULT", "first a "+head+` \d+m\d\ds 1m passed`,
		"broken .* FAILED with SEED=.*", "all .* 7m 2 of 3 passed", ".* cannot be released yet.*")
	c.write("bin/fixed", "")
	c.want(0, check, "broken .* passed in run 2: .*", "all .* 3 of 3 passed")
	c.want(0, ran, "first last")
}

// The suite fails with the seed of its first run, and with no other.
func TestReleaseCheck_RepeatsTheFailingSeed(t *testing.T) {
	const rare = `rare a 1 - [ -e bin/seed ] || echo $SEED >bin/seed; [ "$SEED" != "$(cat bin/seed)" ]`
	c := newClone(t, rare, "other a 1 - echo $SEED >bin/other")
	logs := "bin/release-check/rare." + c.head()
	c.want(1, "SEED=1 "+check, `rare .* FAILED with SEED=[1-9]\d*: see `+logs+".failed-1.log")
	seed := c.want(0, "cat bin/seed")
	c.want(1, "SEED=2 "+check, "rare .* FAILED again with SEED="+seed+": see "+logs+".failed-2.log", ".* cannot be released yet.*")
	c.want(1, "cmp bin/seed bin/other")

	c.want(0, "git commit --allow-empty -qm second")
	c.want(0, check, "rare .* passed", "Commit "+c.head()+" can be released.")
	c.want(0, "ls "+logs+".failed-{1,2}.log")
}

func TestReleaseCheck_RemembersAFailureThatPassesLater(t *testing.T) {
	c := newClone(t, first, "timed a 1 - echo >>bin/runs; echo run $(wc -l <bin/runs); test -e bin/lucky")
	log := "bin/release-check/timed." + c.head() + ".failed-1.log"
	c.want(1, check)
	c.write("bin/lucky", "")
	for _, command := range []string{check, check, check + " --table", "rm bin/release-check/*.result && " + check} {
		out := c.want(0, command, "timed .* passed in run 2: see "+log, ".* Do not release it until you know the cause in: timed.")
		if strings.Contains(out, "can be released") {
			t.Errorf("%s has washed out the failure:\n%s", command, out)
		}
	}
	c.want(0, "cat "+log, "run 1")
}

func TestReleaseCheck_Durations(t *testing.T) {
	c := newClone(t, first, "slow a 1 - sleep 1")
	c.write("bin/release-check/first.result", c.want(0, "git rev-parse HEAD")+" 6000 passed\n")
	out := c.want(0, check, "first .* 100m00s 1m passed", `all .* 10\dm\d\ds 2m .*`)
	if strings.Contains(out, " 0m00s") {
		t.Errorf("a suite of a second took no time:\n%s", out)
	}
}

// Each of the two suites ends only when the other one has begun.
func TestReleaseCheck_Tracks(t *testing.T) {
	c := newClone(t, "writer a 3 - timeout 1m tee bin/pipe </dev/null", last, "reader b 4 - timeout 1m cat bin/pipe")
	c.want(0, "mkfifo bin/pipe")
	c.want(0, check, "writer a .* passed", "reader b .* passed", "all .* 5m 3 of 3 passed")
}

func TestReleaseCheck_MissingTool(t *testing.T) {
	c := newClone(t, "needy a 1 git,rare-tool echo needy >>bin/ran", last)
	c.want(1, check, "needy cannot run without rare-tool.", "needy .* not run: needs rare-tool")
	c.write("bin/rare-tool", "")
	c.want(0, check)
	c.want(0, ran, "last needy")
}

func TestReleaseCheck_Selection(t *testing.T) {
	c := newClone(t, first, last)
	c.want(2, check+" first lost", ".* there is no suite lost; want some of: first last")
	c.want(0, "make release-check SUITES=last", "first a - .* not run", "last .* passed", ".* cannot be released yet.*")
	c.want(1, check+" --table", "all .* 1 of 2 passed")
	c.want(0, ran, "last")
}

func TestReleaseCheck_IgnoresNarrowerSettings(t *testing.T) {
	c := newClone(t, "bench a 1 - make -n bench")
	c.want(0, "BENCH=None make release-check PKG=./log")
	c.want(0, "cat bin/release-check/bench.log", `.* -bench '\.' .* \./\.\.\.`)
}

func TestReleaseCheck_NewCommit(t *testing.T) {
	c := newClone(t, first, last)
	old := c.head()
	c.want(0, check)
	c.write("new.go", "")
	c.want(2, check, ".* commit or stash .*")
	c.want(0, "git add . && git commit -qm second")
	c.want(0, check+" last", "first a "+old+` .* outdated \(passed\)`, "last a "+c.head()+" .* passed", "all .* 1 of 2 passed")
	c.want(0, check)
	c.want(0, ran, "first last last first")
}

func TestReleaseCheck_ChangeDuringSuite(t *testing.T) {
	for _, change := range []string{"git commit --allow-empty -qm second", "echo >>Makefile"} {
		c := newClone(t, "changing a 1 - "+change, last)
		c.want(1, check, "changing .* invalid: the checkout changed meanwhile", "last a - .* not run")
	}
}

func TestReleaseCheck_Interrupt(t *testing.T) {
	// The suite ends with status 0 after its cleanup, which must not count as passed.
	const server = `[ -e bin/$1.stopped ] && exit
		trap 'trap "" TERM; sleep 0.2; touch bin/$1.stopped; exit 0' TERM
		echo >bin/$1.started
		for _ in {1..600}; do sleep 0.1; done`
	c := newClone(t, first, "long a 1 - bash bin/server long", last, "other b 1 - bash bin/server other")
	c.write("bin/server", server)
	c.want(0, "mkfifo bin/{long,other}.started")
	var out strings.Builder
	cmd := c.command("exec env --default-signal " + check)
	cmd.Stdout = &out
	must(t, cmd.Start())
	c.want(0, "timeout 1m cat bin/{long,other}.started")
	c.want(1, check+" long", "long: another release-check is running it", "long .* not finished")

	must(t, cmd.Process.Signal(syscall.SIGINT))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 130 {
		t.Errorf("%v, want status 130", err)
	}
	c.wantLines(out.String(), "first .* passed", "long .* interrupted", "other .* interrupted", "last a - .* not run")
	c.want(0, "ls bin/{long,other}.stopped")
	c.want(0, check, "all .* 4 of 4 passed")
	c.want(0, ran, "first last")
}

// TestReleaseSuites checks the real list. Make would ignore a mistyped variable.
func TestReleaseSuites(t *testing.T) {
	makefiles := source(t, "Makefile") + source(t, "scripts/suites.mk")
	nightly := matrix(t, "nightly", "target")
	tracks := map[string]int{}
	for _, line := range regexp.MustCompile(`(?m)^\w.*`).FindAllString(source(t, "scripts/release-suites.txt"), -1) {
		fields := strings.Fields(line)
		minutes, err := strconv.Atoi(fields[2])
		must(t, err)
		tracks[fields[1]] += minutes
		if fields[4] != "make" {
			continue
		}
		target := fields[5]
		if !strings.Contains(makefiles, "\n"+target+":") {
			t.Errorf("there is no target %s", target)
		}
		for _, setting := range regexp.MustCompile(`(\w+)=`).FindAllStringSubmatch(line, -1) {
			if !regexp.MustCompile(`\b` + setting[1] + `( \?)?=`).MatchString(makefiles) {
				t.Errorf("%s: there is no variable %s", target, setting[1])
			}
			if setting[1] != "COMMIT" && !slices.Contains(nightly, target) {
				t.Errorf("%s is shortened, and the nightly workflow does not run it", target)
			}
		}
	}
	if len(tracks) != 2 {
		t.Errorf("the tracks are %v, want one for each of two cores", tracks)
	}
	for track, minutes := range tracks {
		if minutes >= 120 {
			t.Errorf("the track %s is planned for %d minutes, want under two hours", track, minutes)
		}
	}
}
