package replay

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// recordings is the directory of the recordings, unless the environment variable
// recordingsVariable names another.
const (
	recordings         = "../../../testdata/conversations"
	recordingsVariable = "ONCELOG_CONVERSATIONS"
)

const intendedFile = "../../../broker/differences.md"

// TestReplay replays all recordings of Kafka. Every response of the store must equal that
// of Kafka in its errors, offsets, epochs and frontiers, except for the differences that
// broker/differences.md lists.
func TestReplay(t *testing.T) {
	root, other := recordings, os.Getenv(recordingsVariable)
	if other != "" {
		root = other
	}
	intended, err := ReadIntended(intendedFile)
	if err != nil {
		t.Fatal(err)
	}
	all := &tally{intended: intended}
	err = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Ext(path) != ".json" {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		name = strings.TrimSuffix(filepath.ToSlash(name), ".json")
		all.files++
		t.Run(name, func(t *testing.T) { all.play(t, name, path) })
		return nil
	})
	if err != nil || all.answers == 0 {
		t.Fatalf("%d answers were compared: %v", all.answers, err)
	}
	t.Logf("replayed %d recordings with %d responses; skipped %d steps that follow a difference from Kafka", all.played, all.answers, all.after)
	for _, r := range intended.Rows() {
		if r.Count == 0 && other == "" && all.played == all.files {
			t.Errorf("no recording shows the intended difference %s", r)
		}
	}
}

// tally has the totals over all recordings.
type tally struct {
	intended                      *Intended
	files, played, answers, after int
}

// play replays one recording.
func (a *tally) play(t *testing.T, name, path string) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	v, err := Parse(data)
	if err != nil {
		t.Fatal(err)
	}
	answers := a.answers
	inTime(t, data, func(t *testing.T) { a.talk(t, name, v.(Object)) })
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

// wantMessages checks that each error in a part of a response has a message, if its version has a field for one.
func wantMessages(t *testing.T, resp kmsg.Response, part reflect.Value) {
	for i := range part.NumField() {
		f := part.Field(i)
		for k := 0; f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct && k < f.Len(); k++ {
			wantMessages(t, resp, f.Index(k))
		}
		prefix, isCode := strings.CutSuffix(part.Type().Field(i).Name, "ErrorCode")
		if !isCode || f.Int() == 0 {
			continue
		}
		if text := part.FieldByName(prefix + "ErrorMessage"); text.Kind() == reflect.Pointer && text.IsNil() {
			without := resp.AppendTo(nil)
			text.Set(reflect.ValueOf(new("message")))
			if !bytes.Equal(without, resp.AppendTo(nil)) {
				t.Errorf("%s has the code %d without a message", part.Type().Name(), f.Int())
			}
			text.SetZero()
		}
	}
}

func (a *tally) talk(t *testing.T, name string, recording Object) {
	profile, _ := recording["profile"].(string)
	options, err := Profile(profile)
	if err != nil {
		t.Fatal(err)
	}
	server, err := StartLocal(options)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}()
	o := Options{Strict: recording["strict"] == true, Patience: 15 * time.Second, Pause: 150 * time.Millisecond}
	o.Observe = func(resp kmsg.Response) { wantMessages(t, resp, reflect.ValueOf(resp).Elem()) }
	if strings.Contains(name, "prepare") { // transactions that are decided and not complete
		h := newHolder(t, server)
		defer h.release()
		o.Intercept = h.intercept
	}
	p := NewPlayer(server, o)
	defer p.Close()
	topics, _ := recording["topics"].(Object)
	if err := p.CreateTopics(topics); err != nil {
		t.Fatal(err)
	}
	steps := recording["steps"].([]any)
	for i, s := range steps {
		step := s.(Object)
		answer, err := p.Play(step)
		if err != nil {
			t.Fatalf("step %d: %v", i+1, err)
		}
		if step["expect"] == nil {
			continue
		}
		a.answers++
		if !a.compare(t, name, i+1, answer.To, step["expect"], p.Against(step, answer)) {
			a.after += len(steps) - i - 1
			return // later steps depend on this one
		}
	}
}

// compare fails the test for differences that are not intended, and reports whether the
// replay can continue.
func (a *tally) compare(t *testing.T, name string, n int, sent Object, kafka any, found []Difference) bool {
	t.Helper()
	api, _ := sent["send"].(string)
	continues := true
	for _, d := range found {
		if a.intended.Find(name, sent, kafka, d) == nil {
			t.Errorf("step %d %s v%v %s", n, api, sent["version"], d)
		} else if d.Parts(api) {
			continues = false
		}
	}
	return continues
}
