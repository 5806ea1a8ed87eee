package auth

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestRuleSet has what Kafka's documentation says of ACLs.
func TestRuleSet(t *testing.T) {
	const (
		literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
		topic, allow      = kmsg.ACLResourceTypeTopic, kmsg.ACLPermissionTypeAllow
		deny              = kmsg.ACLPermissionTypeDeny
		read, write       = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
		describe, all     = kmsg.ACLOperationDescribe, kmsg.ACLOperationAll
	)
	on := func(name string, pattern kmsg.ACLResourcePatternType, user, host string, do kmsg.ACLOperation,
		p kmsg.ACLPermissionType) Rule {
		return Rule{topic, pattern, name, user, host, do, p}
	}
	alice := func(do kmsg.ACLOperation, name string) Action {
		return Action{"User:alice", "10.0.0.1", do, topic, name}
	}
	for _, c := range []struct {
		name            string
		rules           []Rule
		action          Action
		want, otherwise bool // with AllowWithoutRule
	}{
		{"no rule", nil, alice(read, "a"), false, true},
		{"another user's rule", []Rule{on("a", literal, "User:bob", "*", read, allow)}, alice(read, "a"), false, false},
		{"rule for another topic", []Rule{on("b", literal, "User:alice", "*", read, allow)}, alice(read, "a"), false,
			true},
		{"allowed", []Rule{on("a", literal, "User:alice", "*", read, allow)}, alice(read, "a"), true, true},
		{"another operation", []Rule{on("a", literal, "User:alice", "*", read, allow)}, alice(write, "a"), false,
			false},
		{"all operations", []Rule{on("a", literal, "User:alice", "*", all, allow)}, alice(write, "a"), true, true},
		{"read implies describe", []Rule{on("a", literal, "User:alice", "*", read, allow)}, alice(describe, "a"), true,
			true},
		{"denied read does not deny describe", []Rule{on("a", literal, "User:alice", "*", all, allow),
			on("a", literal, "User:alice", "*", read, deny)}, alice(describe, "a"), true, true},
		{"deny wins", []Rule{on("a", literal, "User:alice", "*", read, allow),
			on("*", literal, "User:*", "*", all, deny)}, alice(read, "a"), false, false},
		{"every topic", []Rule{on("*", literal, "User:alice", "*", read, allow)}, alice(read, "a"), true, true},
		{"prefix", []Rule{on("ab", prefixed, "User:alice", "*", read, allow)}, alice(read, "abc"), true, true},
		{"another prefix", []Rule{on("ab", prefixed, "User:alice", "*", read, allow)}, alice(read, "a"), false, true},
		{"every user, one host", []Rule{on("a", literal, "User:*", "10.0.0.1", read, allow)}, alice(read, "a"), true,
			true},
		{"a host with another spelling", []Rule{on("a", literal, "User:alice", "*", read, allow),
			on("a", literal, "User:*", "0:0:0:0:0:0:0:1", read, deny)},
			Action{"User:alice", "::1", read, topic, "a"}, false, false},
		{"another host", []Rule{on("a", literal, "User:alice", "10.0.0.2", read, allow)}, alice(read, "a"), false,
			false},
	} {
		s := newRuleSet(c.rules)
		if got := s.allows(&c.action, false); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
		if got := s.allows(&c.action, true); got != c.otherwise {
			t.Errorf("%s, allowed without rule: %v, want %v", c.name, got, c.otherwise)
		}
	}

	some := Action{"User:alice", "10.0.0.1", write, topic, ""}
	for _, c := range []struct {
		name  string
		rules []Rule
		want  bool
	}{
		{"one topic", []Rule{on("a", literal, "User:alice", "*", write, allow)}, true},
		{"which is denied", []Rule{on("a", literal, "User:alice", "*", write, allow),
			on("a", literal, "User:*", "*", write, deny)}, false},
		{"with a denied prefix", []Rule{on("ab", prefixed, "User:alice", "*", write, allow),
			on("a", prefixed, "User:alice", "*", write, deny)}, false},
		{"with one denied topic", []Rule{on("ab", prefixed, "User:alice", "*", write, allow),
			on("abc", literal, "User:alice", "*", write, deny)}, true},
	} {
		if got := newRuleSet(c.rules).allowsSome(&some, false); got != c.want {
			t.Errorf("some topic, %s: %v, want %v", c.name, got, c.want)
		}
	}
	if newRuleSet([]Rule{on("*", literal, "User:bob", "*", read, allow)}).allowsSome(&some, true) {
		t.Error("some topic is without a rule, beside a rule for every topic")
	}
}
