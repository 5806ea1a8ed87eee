package differential

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"hash"

	"github.com/oncelog/oncelog/internal/test/replay"
)

var (
	ruleMoves  = family{createRules, describeRules, deleteRules}
	loginMoves = family{handshake, alterUsers, describeUsers, scramLogin}
)

// Types of resources, patterns, operations and permissions of access rules.
const (
	anything                                     = 1
	ofTopic, ofGroup, ofCluster, ofTransactional = 2, 3, 4, 5
	matching, literal, prefixed                  = 2, 3, 4
	allOperations, lastOperation                 = 2, 12
	deny, allow                                  = 2, 3
)

var resourceNames = map[any][]string{
	ofTopic: {"$t", "$t", "$u", "$w", "$c", "*"}, ofGroup: {"$g", "$g", "$o", "*"}, ofCluster: {"kafka-cluster"},
	ofTransactional: {"$txn", "$txn", "$txn2", "*"},
}

// rule returns a valid access rule.
func (g *gen) rule() object {
	kind := g.one(ofTopic, ofTopic, ofTopic, ofGroup, ofGroup, ofCluster, ofTransactional)
	r := object{
		"ResourceType": kind, "ResourceName": g.word(resourceNames[kind]...), "ResourcePatternType": g.one(literal, literal, literal, prefixed),
		"Principal": g.one("User:alice", "User:alice", "User:alice", "User:bob", "User:*"), "Host": g.odd("*", "127.0.0.1", "127.0.0.2"),
		"Operation": g.one(allOperations, 3, 4, 8, allOperations+g.IntN(lastOperation-1), allOperations+g.IntN(lastOperation-1)),
	}
	r["PermissionType"] = g.one(allow, allow, allow, allow, allow, deny)
	return r
}

// grant creates several valid rules.
func grant(g *gen) {
	var rules []any
	for range 5 {
		rules = append(rules, g.rule())
	}
	g.send("CreateACLs", 3, object{"Creations": rules})
}

// oddRuleFields are values that are rare or invalid in a rule.
var oddRuleFields = []struct {
	name   string
	values []any
}{
	{"ResourceType", []any{0, anything, ofCluster, 6, 7, 8}}, {"ResourceName", []any{"", "$t?", "kafka-cluster"}},
	{"ResourcePatternType", []any{0, anything, matching, 5}}, {"Principal", []any{"", "alice", "Group:x", "User:", "user:alice"}},
	{"Host", []any{"", "localhost"}}, {"Operation", []any{0, anything, 13, 14, 15, 16}}, {"PermissionType", []any{0, anything, 4}},
}

func (g *gen) oddRule() object {
	r, field := g.rule(), oddRuleFields[g.IntN(len(oddRuleFields))]
	if value := g.one(field.values...); g.percent(20) {
		r[field.name] = value
	}
	return r
}

func createRules(g *gen) {
	g.ask("CreateACLs", object{"Creations": g.list(func() any { return g.oddRule() })})
}

// filter returns a filter of rules, most of whose fields match anything.
func (g *gen) filter() object {
	f := g.oddRule()
	for _, field := range oddRuleFields {
		if _, isText := f[field.name].(string); g.percent(70) {
			if f[field.name] = anything; isText {
				f[field.name] = nil
			}
		}
	}
	if g.percent(25) {
		f["ResourcePatternType"] = matching
	}
	return f
}

func describeRules(g *gen) { g.ask("DescribeACLs", g.filter()) }

func deleteRules(g *gen) {
	g.ask("DeleteACLs", object{"Filters": g.list(func() any { return g.filter() })})
}

// handshake takes the first steps of a login, in order or not, on either listener.
func handshake(g *gen) {
	g.user = g.word(replay.Stranger, replay.Stranger, replay.Stranger, "alice", "")
	on := object{"on": "login"}
	if g.percent(85) {
		version := g.version("SASLHandshake")
		g.send("SASLHandshake", version, object{"Mechanism": g.odd("PLAIN", "plain", "GSSAPI", "", "SCRAM-SHA-256")}, on)
		if version == 0 { // messages without a header would follow
			g.hangUp()
			return
		}
	}
	if g.percent(85) {
		message := g.odd(g.word("\x00alice\x00secret", "alice\x00alice\x00secret", "\x00alice\x00wrong"),
			"bob\x00alice\x00secret", "\x00\x00", "\x00carol\x00secret", "alice", "").(string)
		g.ask("SASLAuthenticate", object{"SASLAuthBytes": "hex:" + hex.EncodeToString([]byte(message))}, on)
	}
	g.send("DescribeCluster", 0, object{}, on)
	g.hangUp()
}

func (g *gen) hangUp() {
	name := "login"
	if g.user != "" {
		name += " as " + g.user
	}
	g.trial.play(object{"disconnect": name})
}

func (g *gen) scramUser() string {
	return g.odd(g.one("$carol", "$carol", "$dave"), "", "$a=b,c").(string)
}

const (
	scramSalt       = "salt"
	scramIterations = 4096
)

// saltedPasswords has replay.Password for each mechanism of SCRAM.
var saltedPasswords = map[any]string{1: salted(sha256.New), 2: salted(sha512.New)}

func salted(h func() hash.Hash) string {
	key, err := pbkdf2.Key(h, replay.Password, []byte(scramSalt), scramIterations, h().Size())
	if err != nil {
		panic(err)
	}
	return "hex:" + hex.EncodeToString(key)
}

func alterUsers(g *gen) {
	mechanism := func() any { return g.odd(g.one(1, 2), 0, 3) }
	request := object{}
	if g.percent(35) {
		request["Deletions"] = g.list(func() any { return object{"Name": g.scramUser(), "Mechanism": mechanism()} })
	}
	if g.percent(80) {
		request["Upsertions"] = g.list(func() any {
			m := mechanism()
			return object{"Name": g.scramUser(), "Mechanism": m, "Iterations": g.odd(scramIterations, 4095, 8192, 16385, -1),
				"Salt": scramSalt, "SaltedPassword": saltedPasswords[m]}
		})
	}
	g.ask("AlterUserSCRAMCredentials", request)
}

func describeUsers(g *gen) {
	users := g.orNull(g.list(func() any { return object{"Name": g.scramUser()} }))
	if users == nil && g.user != "" { // Kafka does not answer null if it refuses the request
		users = []any{}
	}
	g.ask("DescribeUserSCRAMCredentials", object{"Users": users}, object{"mine": len(users) == 0})
}

func scramLogin(g *gen) {
	g.user = g.word("$carol", "$carol", "$dave", "$a=b,c")
	g.send("DescribeCluster", 0, object{}, object{"on": "login", "mechanism": g.word("SCRAM-SHA-256", "SCRAM-SHA-512")})
	g.hangUp()
}
