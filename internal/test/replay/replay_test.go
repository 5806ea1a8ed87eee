package replay

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
)

// recordings is the directory of the recordings, unless the environment variable
// recordingsVariable names another.
const (
	recordings         = "../../../testdata/conversations"
	recordingsVariable = "ONCELOG_CONVERSATIONS"
)

// TestReplay replays all recordings of Kafka. Every response of the store must equal that
// of Kafka in its errors, offsets, epochs and frontiers, except for the differences that
// docs/compatibility.md lists.
func TestReplay(t *testing.T) {
	root, other := recordings, os.Getenv(recordingsVariable)
	if other != "" {
		root = other
	}
	all := &tally{allowed: readAllowed(t)}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Ext(path) != ".json" {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		name = strings.TrimSuffix(filepath.ToSlash(name), ".json")
		t.Run(name, func(t *testing.T) { all.play(t, name, path) })
		return nil
	})
	if err != nil || all.answers == 0 {
		t.Fatalf("%d answers were compared: %v", all.answers, err)
	}
	t.Logf("replayed %d recordings with %d responses; skipped %d steps that follow a difference from Kafka", all.played, all.answers, all.after)
	if other == "" {
		all.allowed.check(t)
	}
}

// tally has the totals over all recordings.
type tally struct {
	allowed                *allowed
	played, answers, after int
}

// play replays one recording.
func (a *tally) play(t *testing.T, name, path string) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	v, err := parse(data)
	if err != nil {
		t.Fatal(err)
	}
	answers := a.answers
	inTime(t, data, func(t *testing.T) { a.talk(t, name, v.(object)) })
	if a.answers > answers {
		a.played++
	} else {
		t.Error("nothing was compared")
	}
}

// inTime replays a recording in the artificial time of synctest. Recordings with codecs
// run in real time, because the pools of the codecs must not be shared with a synctest
// bubble.
func inTime(t *testing.T, data []byte, f func(*testing.T)) {
	if bytes.Contains(data, []byte(`"codec"`)) {
		f(t)
		return
	}
	synctest.Test(t, f)
}

func (a *tally) talk(t *testing.T, name string, c object) {
	profile, _ := c["profile"].(string)
	p := newPlayer(t, profile)
	p.holds = strings.Contains(name, "prepare")
	defer p.close()
	topics, _ := c["topics"].(object)
	p.createTopics(topics)
	steps := c["steps"].([]any)
	for i, s := range steps {
		step := s.(object)
		got := p.play(step)
		if step["expect"] == nil {
			continue
		}
		a.answers++
		if !a.compare(t, name, i+1, step, p.against(step, got)) {
			a.after += len(steps) - i - 1
			return // later steps depend on this one
		}
	}
}

// compare fails the test for differences that are not listed, and reports whether the
// replay can continue. It cannot if Kafka completed a request that the store refused, or
// ended in another state. Other differences of such a response follow from that.
func (a *tally) compare(t *testing.T, name string, n int, step object, found []difference) bool {
	t.Helper()
	api, _ := step["send"].(string)
	var unlisted []difference
	for _, d := range found {
		switch listed := a.allowed.allow(name, api, d); {
		case !listed:
			unlisted = append(unlisted, d)
		case d.is("ErrorCode") && d.want == int64(0), d.is("State"):
			return false
		}
	}
	for _, d := range unlisted {
		t.Errorf("step %d %s v%v %s", n, api, step["version"], d)
	}
	return true
}
