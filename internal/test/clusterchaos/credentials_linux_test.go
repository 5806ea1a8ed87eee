package clusterchaos

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	usersValid = 2  // users whose first password is valid at a time
	usersTried = 16 // the newest users, whose rights are tried
)

// accessHistory has the rights of all users, and the attempts to use them.
type accessHistory struct {
	mu       sync.Mutex
	users    []string // whose first password and ACL were granted
	rights   map[string]right
	attempts []attempt
	revoked  time.Duration // when the last revocation was acknowledged
}

func (h *accessHistory) set(user, kind string, r right) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.rights == nil {
		h.rights = map[string]right{}
	}
	if h.rights[rightName(kind, user)] = r; r.Revoked != never {
		h.revoked = r.Revoked
	}
}

func (h *accessHistory) revokedSince(t time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked > t
}

func (h *accessHistory) addUser(user string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.users = append(h.users, user)
}

func (h *accessHistory) newestUsers() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.users[max(len(h.users)-usersTried, 0):]
}

func (h *accessHistory) add(a attempt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts = append(h.attempts, a)
}

// rotate creates users, and revokes their rights a little later. A request without an answer may take
// effect at any later time. So a grant is never repeated: its user is given up. A revocation is repeated.
func (r *run) rotate(working context.Context) {
	type grant struct {
		user string
		at   time.Duration
	}
	var valid []grant
	for n := 0; working.Err() == nil; n++ {
		user := fmt.Sprint("user", n)
		if !administer(setPassword(user, firstPassword)) || !administer(createACL(user)) {
			r.sleep(100 * time.Millisecond)
			continue
		}
		g := grant{user, r.history.now()}
		r.access.set(user, firstPassword, right{g.at, never, never})
		r.access.set(user, readACL, right{g.at, never, never})
		r.access.addUser(user)
		if valid = append(valid, g); len(valid) > usersValid {
			g, valid = valid[0], valid[1:]
			if r.revoke(working, g.user, firstPassword, g.at, setPassword(g.user, secondPassword)) {
				r.access.set(g.user, secondPassword, right{r.history.now(), never, never})
				r.revoke(working, g.user, readACL, g.at, deleteACL(g.user))
			}
		}
		r.sleep(1500 * time.Millisecond)
	}
}

// revoke repeats a request until it is acknowledged, and reports whether that has happened.
func (r *run) revoke(working context.Context, user, kind string, granted time.Duration, req kmsg.Request) bool {
	begin := r.history.now()
	r.access.set(user, kind, right{granted, begin, never})
	for ; working.Err() == nil; r.sleep(100 * time.Millisecond) {
		if administer(req) {
			r.access.set(user, kind, right{granted, begin, r.history.now()})
			return true
		}
	}
	return false
}

// administer sends a request once to a random node, and reports whether it was acknowledged.
func administer(req kmsg.Request) bool {
	conn, err := net.DialTimeout("tcp", address(portClients, nodes[rand.IntN(len(nodes))]), callMax)
	if err != nil {
		return false
	}
	defer conn.Close()
	switch resp := ask(conn, req).(type) {
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		return resp.Results[0].ErrorCode == 0
	case *kmsg.CreateACLsResponse:
		return resp.Results[0].ErrorCode == 0
	case *kmsg.DeleteACLsResponse:
		return resp.Results[0].ErrorCode == 0 &&
			!slices.ContainsFunc(resp.Results[0].MatchingACLs, func(m kmsg.DeleteACLsResponseResultMatchingACL) bool { return m.ErrorCode != 0 })
	}
	return false
}

// ask returns the response to a request, or nil if none arrives in time.
func ask(conn net.Conn, req kmsg.Request) kmsg.Response {
	if conn.SetDeadline(time.Now().Add(callMax)) != nil {
		return nil
	}
	resp, err := exchange(conn, req)
	if err != nil {
		return nil
	}
	return resp
}

func setPassword(user, password string) kmsg.Request {
	const scram256, iterations = 1, 4096
	salted, err := pbkdf2.Key(sha256.New, password, []byte(user), iterations, sha256.Size)
	if err != nil {
		panic(err) // the arguments are wrong
	}
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: user, Mechanism: scram256, Iterations: iterations, Salt: []byte(user), SaltedPassword: salted},
	}}
}

func createACL(user string) kmsg.Request {
	return &kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: chain[0].topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + user, Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}}
}

func deleteACL(user string) kmsg.Request {
	return &kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal: new("User:" + user), Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}}}
}

// tryRights uses old and new rights at one node until working ends. It fetches over connections that
// were authenticated earlier, since a node may catch up when a client authenticates.
func (r *run) tryRights(working context.Context, node int) {
	conns := map[string]net.Conn{} // by user
	drop := func(user string) {
		if conn := conns[user]; conn != nil {
			_ = conn.Close() // no request is in progress
			delete(conns, user)
		}
	}
	for ; working.Err() == nil; r.sleep(50 * time.Millisecond) {
		users := r.access.newestUsers()
		for user := range conns {
			if !slices.Contains(users, user) {
				drop(user)
			}
		}
		if len(users) == 0 {
			continue
		}
		user, kind := users[rand.IntN(len(users))], []string{firstPassword, secondPassword, readACL}[rand.IntN(3)]
		a, wasOld := attempt{Right: rightName(kind, user), Node: node, Begin: r.history.now()}, r.old[node].Load()
		var conn net.Conn
		switch {
		case kind != readACL:
			if conn, a.Outcome = authenticate(node, user, kind); conn != nil {
				drop(user)
				conns[user] = conn
			}
		case conns[user] == nil:
			continue
		default:
			var broken bool
			if a.Outcome, broken = fetchFirst(conns[user], node); broken {
				drop(user)
			}
		}
		if a.End = r.history.now(); !wasOld && !r.old[node].Load() { // release 0.3.0 states no limit
			r.access.add(a)
		}
	}
	for user := range conns {
		drop(user)
	}
}

// authenticate returns an authenticated connection, or nil.
func authenticate(node int, user, password string) (net.Conn, outcome) {
	conn, err := net.DialTimeout("tcp", address(portLogin, node), callMax)
	if err != nil {
		return nil, unknown
	}
	result := unknown
	if hello, ok := ask(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}).(*kmsg.SASLHandshakeResponse); ok && hello.ErrorCode != 0 {
		result = refused
	} else if ok {
		resp, ok := ask(conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00" + user + "\x00" + password)}).(*kmsg.SASLAuthenticateResponse)
		if ok && resp.ErrorCode == 0 {
			return conn, done
		} else if ok {
			result = refused
		}
	}
	_ = conn.Close() // no request is in progress
	return nil, result
}

// fetchFirst asks a node for the first batch of the chain, as a consumer in its rack. broken reports
// whether the connection has failed.
func fetchFirst(conn net.Conn, node int) (result outcome, broken bool) {
	resp, ok := ask(conn, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: 1, SessionEpoch: -1, Rack: rack(node), Topics: []kmsg.FetchRequestTopic{
		{Topic: chain[0].topic, Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: -1, LogStartOffset: -1, PartitionMaxBytes: 1}}},
	}}).(*kmsg.FetchResponse)
	switch {
	case !ok || len(resp.Topics) == 0:
		return unknown, !ok
	case len(resp.Topics[0].Partitions[0].RecordBatches) > 0:
		return done, false
	case resp.Topics[0].Partitions[0].ErrorCode == kerr.TopicAuthorizationFailed.Code:
		return refused, false
	}
	return unknown, false
}
