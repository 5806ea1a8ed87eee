package access

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
)

var accessKafka = flag.String("kafka", "", "rewrite "+accessAnswers+" with the answers of a new Kafka at this address: "+
	"SASL_PLAINTEXT, the users of accessUsers with the password pw, super.users=User:admin, auto.create.topics.enable=true")

const accessAnswers = "testdata/access.txt"

// accessUsers are named after their rules: "+" separates rules, and "no" marks one that denies.
// Rules are about all names that begin with "x".
var accessUsers = strings.Fields(`admin none
	topic.read topic.write topic.create topic.delete topic.alter topic.describe topic.describeconfigs topic.alterconfigs topic.all
	group.read group.delete group.describe group.describeconfigs group.alterconfigs group.all
	cluster.create cluster.alter cluster.describe cluster.clusteraction cluster.describeconfigs cluster.alterconfigs cluster.idempotentwrite cluster.all
	transactionalid.write transactionalid.describe transactionalid.all
	group.all+topic.describe group.all+topic.read cluster.create+topic.describe topic.create+topic.describe
	transactionalid.write+topic.write transactionalid.write+group.read transactionalid.write+group.read+topic.read
	topic.all+topic.describe.no topic.all+topic.write.no group.all+group.describe.no`)

// TestAccess_AsKafka sends every request of accessRequests as every user, and compares what is
// denied and what is shown with the answers of Kafka 4.1.2.
func TestAccess_AsKafka(t *testing.T) {
	s := &accessScene{t: t, addr: *accessKafka}
	if s.addr == "" {
		o := broker.Options{Listeners: []broker.Listener{{SASL: []string{broker.MechanismPlain}}}, Users: map[string]string{},
			AutoCreateTopics: true, Access: broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}}}
		for _, user := range accessUsers {
			o.Users[user] = "pw"
		}
		b, err := broker.Start("", o)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close(t.Context())
		s.addr = b.Addr()
	}
	s.prepare()
	var blocks []string
	for _, r := range accessRequests {
		blocks = append(blocks, r.name+"\n"+s.answers(r.make))
	}
	if *accessKafka != "" {
		if err := os.WriteFile(accessAnswers, []byte(strings.Join(blocks, "\n\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	recorded, err := os.ReadFile(accessAnswers)
	want := strings.Split(strings.TrimSpace(string(recorded)), "\n\n")
	if err != nil || len(want) != len(blocks) {
		t.Fatalf("%d answers for %d requests: %v", len(want), len(blocks), err)
	}
	for i := range blocks {
		if blocks[i] != want[i] {
			t.Errorf("%s\nKafka: %s", blocks[i], want[i])
		}
	}
}

// accessScene is a broker with the topic xt, the classic group xg, the consumer group xc and the
// transactional id xi. Nothing is named xabsent.
type accessScene struct {
	t        *testing.T
	addr     string
	conns    map[string]net.Conn // by user
	id       [16]byte            // of xt
	producer *kmsg.InitProducerIDResponse
}

func (s *accessScene) prepare() {
	s.conns = map[string]net.Conn{}
	rules := &kmsg.CreateACLsRequest{Version: 3}
	for _, user := range accessUsers {
		n, err := net.Dial("tcp", s.addr)
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { n.Close() })
		s.conns[user] = n
		s.ask(user, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		s.ask(user, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00" + user + "\x00pw")})
		rules.Creations = append(rules.Creations, s.rulesOf(user)...)
	}
	s.must(rules)
	s.id = s.create("xt")
	s.must(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "xg"})
	s.must(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "xi", CoordinatorType: 1})
	s.must(commitOffsets("xg", "xt"))
	s.producer = s.must(initProducer(new("xi"))).(*kmsg.InitProducerIDResponse)
	s.must(s.addToTxn(s.producer.ProducerID, "xt"))
	s.must(consumerJoins("xc"))
}

func (s *accessScene) rulesOf(user string) (rules []kmsg.CreateACLsRequestCreation) {
	for text := range strings.SplitSeq(user, "+") {
		words := strings.Split(text, ".")
		if len(words) == 1 {
			continue
		}
		r := kmsg.CreateACLsRequestCreation{ResourceName: "x", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
			Principal: "User:" + user, Host: "*", PermissionType: kmsg.ACLPermissionTypeAllow}
		if r.ResourceType.UnmarshalText([]byte(words[0])) != nil || r.Operation.UnmarshalText([]byte(words[1])) != nil {
			s.t.Fatalf("%s is no rule", text)
		}
		if r.ResourceType == kmsg.ACLResourceTypeCluster {
			r.ResourceName, r.ResourcePatternType = "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral
		}
		if len(words) > 2 {
			r.PermissionType = kmsg.ACLPermissionTypeDeny
		}
		rules = append(rules, r)
	}
	return rules
}

// create makes a topic and returns its id.
func (s *accessScene) create(name string) [16]byte {
	id := s.must(createTopic(name, false)).(*kmsg.CreateTopicsResponse).Topics[0].TopicID
	s.must(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	return id
}

// must repeats a request of the administrator until it has no error: Kafka is ready for some only
// after a while.
func (s *accessScene) must(req kmsg.Request) (resp kmsg.Response) {
	for range 300 {
		resp = s.ask("admin", req)
		if !slices.ContainsFunc(shown(reflect.ValueOf(resp), true), func(word string) bool { return word[0] == '!' }) {
			return resp
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.t.Fatalf("%T: %+v", req, resp)
	return nil
}

func (s *accessScene) ask(user string, req kmsg.Request) kmsg.Response {
	n, size := s.conns[user], int32(0)
	_ = n.SetDeadline(time.Now().Add(time.Minute))
	_, err := n.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	if err == nil {
		err = binary.Read(n, binary.BigEndian, &size)
	}
	frame, resp := make([]byte, size), req.ResponseKind()
	if err == nil {
		_, err = io.ReadFull(n, frame)
	}
	if err == nil {
		if frame = frame[4:]; resp.IsFlexible() {
			frame = frame[1:]
		}
		err = resp.ReadFrom(frame)
	}
	if err != nil {
		s.t.Fatalf("%T of %s: %v", req, user, err)
	}
	return resp
}

// answers returns a line for each different answer, with the users who get it. The line of the
// user without rules comes first, and lists no users.
func (s *accessScene) answers(request func(*accessScene) kmsg.Request) string {
	users, without := map[string][]string{}, ""
	for _, user := range accessUsers {
		words := shown(reflect.ValueOf(s.ask(user, request(s))), false)
		slices.Sort(words)
		answer := "[" + strings.Join(slices.Compact(words), " ") + "]"
		if users[answer] = append(users[answer], user); user == "none" {
			without = answer
		}
	}
	lines := []string{"  " + without}
	delete(users, without)
	for _, answer := range slices.Sorted(maps.Keys(users)) {
		lines = append(lines, "  "+answer+" "+strings.Join(users[answer], " "))
	}
	return strings.Join(lines, "\n")
}

// accessCodes are the error codes that deny something or show whether it exists.
var accessCodes = []int64{3, 29, 30, 31, 53, 55, 100}

// shown returns what a response shows a user: error codes, the names of the scene, whether there
// are ids and details, and authorized operations.
func shown(v reflect.Value, allCodes bool) (words []string) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			words = append(words, shown(v.Index(i), allCodes)...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch name, f := v.Type().Field(i).Name, reflect.Indirect(v.Field(i)); {
			case !f.IsValid() || f.IsZero() && !strings.HasSuffix(name, "Operations") || name == "UnknownTags":
			case strings.HasSuffix(name, "ErrorCode"):
				if allCodes || slices.Contains(accessCodes, f.Int()) || v.Type().Name() == "CreateACLsResponseResult" {
					words = append(words, fmt.Sprint("!", f.Int()))
				}
			case strings.HasSuffix(name, "Operations"):
				if f.Int() >= 0 {
					words = append(words, fmt.Sprintf("may=%b", f.Int()))
				}
			case name == "TopicID" || (name == "Configs" || name == "Members" || name == "Dirs" || name == "ACLs") && f.Len() > 0:
				words = append(words, name)
			case f.Kind() == reflect.String:
				if slices.Contains([]string{"xt", "xg", "xc", "xi", "xdoomed"}, f.String()) {
					words = append(words, f.String())
				}
			default:
				words = append(words, shown(f, allCodes)...)
			}
		}
	}
	return words
}
