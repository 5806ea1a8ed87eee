package membership

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func matching(member, regex string, v Viewer) *ConsumerHeartbeat {
	e := join(member)
	e.Topics, e.Regex, e.Viewer = nil, &regex, v
	return e
}

// blind is a user who may describe all topics but one.
type blind struct{ hidden string }

func (v *blind) MayDescribe(topic string) bool { return topic != v.hidden }

func (e *ConsumerHeartbeat) by(v Viewer) *ConsumerHeartbeat {
	e.Viewer = v
	return e
}

func (b *bed) matches(regex, want string) {
	b.t.Helper()
	b.pass(0)
	b.want("topics of "+regex, fmt.Sprint(b.g.consumer.regexes[regex].Topics), want)
}

func TestRegex_HiddenTopic(t *testing.T) {
	b, user := newBed(t), &blind{"tt"}
	b.topic("tt", 2)
	b.hear(matching("a", "t+", user), "1 []")
	b.matches("t+", "[t]")
	b.hear(beat("a", 1).by(user), "2 [0 1 2 3]")

	user.hidden = "t" // the rules change, the topics do not
	b.pass(11 * time.Second)
	b.hear(beat("a", 2).by(user), "2 null")
	b.matches("t+", "[tt]")
}

// TestRegex_ResolvedForAnotherUser: a member never gets a hidden topic from an expression that was
// resolved for another member, also after a restart. The other gets it back when that member leaves.
func TestRegex_ResolvedForAnotherUser(t *testing.T) {
	b, user := newBed(t), &blind{"tt"}
	b.topic("tt", 2)
	b.hear(matching("admin", "t+", nil), "1 []")
	b.matches("t+", "[t tt]")
	b.hear(matching("a", "t+", user), "3 [0 1]")
	b.matches("t+", "[t]")

	b.crash()
	b.hear(beat("admin", 1), "3 [2 3]")
	b.matches("t+", "[t tt]") // the user of the other member is not known yet
	b.hear(beat("a", 3).by(user), "5 null")
	b.matches("t+", "[t]")

	b.hear(beat("a", EpochLeave), "-1 null")
	b.pass(11 * time.Second)
	b.hear(beat("admin", 3), "6 [0 1 2 3]")
	b.matches("t+", "[t tt]")
}

func TestRegex_Limits(t *testing.T) {
	var names []string
	for i := range 400 {
		names = append(names, fmt.Sprintf(`shop\.%x\.orders`, i*7919))
	}
	for regex, want := range map[string]string{
		strings.Repeat("t", 10_000):        "1 []",
		strings.Repeat("t", 10_001):        "128",
		`(?:.*){1000}`:                     "128",
		`(?:a?){1000}b?`:                   "128",
		`[a-z0-9._-]{1,249}`:               "1 []",
		strings.Repeat(`\pL`, 21):          "128",
		strings.Join(names, "|"):           "1 []",
		strings.Repeat("(?:ab){1000}", 20): "128",
		`t)(t`:                             "128",
		`\Qt.`:                             "1 []",
	} {
		newBed(t).hear(matching("a", regex, nil), want)
	}
}

// TestRegex_TooManyTopics: an expression whose topics cannot be stored is refused, and the other
// members go on.
func TestRegex_TooManyTopics(t *testing.T) {
	b := newBed(t)
	b.env.Limits.BatchBytes = 2000
	for i := range 10 {
		b.topic(fmt.Sprint(i, strings.Repeat("x", 240)), 1)
	}
	b.hear(matching("all", ".*", nil), "1 []")
	b.hear(matching("a", "t", nil), "1 []")
	b.pass(0)
	b.hear(beat("all", 1), "128")
	b.hear(beat("a", 1), "2 [0 1 2 3]")
}
