package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestRuleSet has what Kafka's documentation says of access rules.
func TestRuleSet(t *testing.T) {
	const (
		literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
		topic, allow      = kmsg.ACLResourceTypeTopic, kmsg.ACLPermissionTypeAllow
		deny              = kmsg.ACLPermissionTypeDeny
		read, write       = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
		describe, all     = kmsg.ACLOperationDescribe, kmsg.ACLOperationAll
	)
	on := func(name string, pattern kmsg.ACLResourcePatternType, user, host string, do kmsg.ACLOperation, p kmsg.ACLPermissionType) rule {
		return rule{topic, pattern, name, user, host, do, p}
	}
	alice := func(do kmsg.ACLOperation, name string) action {
		return action{"User:alice", "10.0.0.1", do, topic, name}
	}
	for _, c := range []struct {
		name            string
		rules           []rule
		action          action
		want, otherwise bool // with AllowWithoutRule
	}{
		{"no rule", nil, alice(read, "a"), false, true},
		{"another user's rule", []rule{on("a", literal, "User:bob", "*", read, allow)}, alice(read, "a"), false, false},
		{"rule for another topic", []rule{on("b", literal, "User:alice", "*", read, allow)}, alice(read, "a"), false, true},
		{"allowed", []rule{on("a", literal, "User:alice", "*", read, allow)}, alice(read, "a"), true, true},
		{"another operation", []rule{on("a", literal, "User:alice", "*", read, allow)}, alice(write, "a"), false, false},
		{"all operations", []rule{on("a", literal, "User:alice", "*", all, allow)}, alice(write, "a"), true, true},
		{"read implies describe", []rule{on("a", literal, "User:alice", "*", read, allow)}, alice(describe, "a"), true, true},
		{"denied read does not deny describe", []rule{on("a", literal, "User:alice", "*", all, allow), on("a", literal, "User:alice", "*", read, deny)}, alice(describe, "a"), true, true},
		{"deny wins", []rule{on("a", literal, "User:alice", "*", read, allow), on("*", literal, "User:*", "*", all, deny)}, alice(read, "a"), false, false},
		{"every topic", []rule{on("*", literal, "User:alice", "*", read, allow)}, alice(read, "a"), true, true},
		{"prefix", []rule{on("ab", prefixed, "User:alice", "*", read, allow)}, alice(read, "abc"), true, true},
		{"another prefix", []rule{on("ab", prefixed, "User:alice", "*", read, allow)}, alice(read, "a"), false, true},
		{"every user, one host", []rule{on("a", literal, "User:*", "10.0.0.1", read, allow)}, alice(read, "a"), true, true},
		{"a host with another spelling", []rule{on("a", literal, "User:alice", "*", read, allow), on("a", literal, "User:*", "0:0:0:0:0:0:0:1", read, deny)},
			action{"User:alice", "::1", read, topic, "a"}, false, false},
		{"another host", []rule{on("a", literal, "User:alice", "10.0.0.2", read, allow)}, alice(read, "a"), false, false},
	} {
		s := newRuleSet(c.rules)
		if got := s.allows(&c.action, false); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
		if got := s.allows(&c.action, true); got != c.otherwise {
			t.Errorf("%s, allowed without rule: %v, want %v", c.name, got, c.otherwise)
		}
	}

	some := action{"User:alice", "10.0.0.1", write, topic, ""}
	for _, c := range []struct {
		name  string
		rules []rule
		want  bool
	}{
		{"one topic", []rule{on("a", literal, "User:alice", "*", write, allow)}, true},
		{"which is denied", []rule{on("a", literal, "User:alice", "*", write, allow), on("a", literal, "User:*", "*", write, deny)}, false},
		{"with a denied prefix", []rule{on("ab", prefixed, "User:alice", "*", write, allow), on("a", prefixed, "User:alice", "*", write, deny)}, false},
		{"with one denied topic", []rule{on("ab", prefixed, "User:alice", "*", write, allow), on("abc", literal, "User:alice", "*", write, deny)}, true},
	} {
		if got := newRuleSet(c.rules).allowsSome(&some, false); got != c.want {
			t.Errorf("some topic, %s: %v, want %v", c.name, got, c.want)
		}
	}
	if newRuleSet([]rule{on("*", literal, "User:bob", "*", read, allow)}).allowsSome(&some, true) {
		t.Error("some topic is without a rule, beside a rule for every topic")
	}
}
