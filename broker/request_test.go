package broker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// storedChanges has a request for each kind of setting that a role keeps, and says whether a role has its change.
var storedChanges = map[string]struct {
	req     kmsg.Request
	applied func(*role) bool
}{
	"quotas": {setQuota("user=hr", "producer_byte_rate", 1), func(r *role) bool { return r.quotas.table() != nil }},
	"ACLs": {&kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "other", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:hr", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny,
	}}}, func(r *role) bool { return r.acls.Len() > 0 }},
	"users": {&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "hr", Mechanism: 1, Iterations: 4096, Salt: []byte("secret"), SaltedPassword: []byte("secret"),
	}}}, func(r *role) bool { return len(r.users.Names()) > 0 }},
	"configurations": {&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.session.timeout.ms", Value: new("50000")}},
	}}}, func(r *role) bool { return len(r.groupConfigs.own.Of("g")) > 0 }},
}

// whileStoring calls end while a change waits for the manifest, and lets the change complete well after that.
func whileStoring(t *testing.T, disk *hangingDisk, begin, end func()) {
	t.Helper()
	defer disk.resume()
	disk.blocked.Store(false)
	disk.hang("oncelog.manifest")
	begin()
	until(t, "the change waits for the disk", disk.blocked.Load)
	end()
	time.Sleep(300 * time.Millisecond) // the store waits a little for a change whose context has ended
}

func withHangingDisk(t *testing.T) (*Broker, *hangingDisk) {
	disk := new(hangingDisk)
	return serving(t, "data", oncelog.Options{FS: faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: disk.before})},
		Options{Access: AccessOptions{Enforce: true, SuperUsers: []string{anonymous}}}), disk
}

// TestChange_OutlastsConnection: a change that the store completes after its connection has ended takes effect.
func TestChange_OutlastsConnection(t *testing.T) {
	t.Parallel()
	for name, c := range storedChanges {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, disk := withHangingDisk(t)
			whileStoring(t, disk, func() { newPipeline(t, b).post(c.req) }, func() { b.eachConn((*conn).close) })
			until(t, "the broker has the change", func() bool { return c.applied(b.role()) })
		})
	}
}

// TestChange_OutlastsFollower: the leader applies a change whose follower has stopped waiting for it.
func TestChange_OutlastsFollower(t *testing.T) {
	t.Parallel()
	k, disks := bedWithDisks(t)
	atTheLeader[kmsg.Response](k, metadataOfTopic("orders"))
	from, err := json.Marshal(origin{Host: "/127.0.0.1", User: []byte(anonymous)})
	if err != nil {
		t.Fatal(err)
	}
	c, leader := storedChanges["quotas"], k.leader()
	b, answered := k.running[leader], make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	whileStoring(t, disks[leader], func() {
		go func() {
			_, err := b.cluster.answer(ctx, -1, append(append(from, '\n'), framed(c.req)[4:]...))
			answered <- err
		}()
	}, cancel)
	t.Log("the answer ends with", <-answered)
	until(t, "the leader has the change", func() bool { return c.applied(b.role()) })
}

// TestChange_ForcedClose: a change that waits for the disk does not keep the broker from closing by force.
func TestChange_ForcedClose(t *testing.T) {
	t.Parallel()
	b, disk := withHangingDisk(t)
	whileStoring(t, disk, func() { newPipeline(t, b).post(storedChanges["quotas"].req) }, func() {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		t.Log("Close ends with", b.Close(ctx))
	})
}

// FuzzRequest applies any bytes as a request. The broker must not panic or hang.
func FuzzRequest(f *testing.F) {
	b, err := Start("", Options{AutoCreateTopics: true})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = b.Close(context.Background()) }) // what the bytes did to the store does not matter
	formatter := new(kmsg.RequestFormatter)
	for key, a := range b.apis {
		for version := a.min; version <= a.max; version++ {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			f.Add(formatter.AppendRequest(nil, req, 1)[4:])
			if version == a.max { // with an element in every list
				fill(reflect.ValueOf(req).Elem(), "orders", oncelog.TopicID{}, version)
				f.Add(formatter.AppendRequest(nil, req, 1)[4:])
			}
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, client) }() // ends when the other end is closed
		c := newConn(b, b.listeners[0], server)
		_ = c.serveRequest(bufio.NewReader(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)))) // most are refused
		c.cancel()
		c.drain()
		c.close()
	})
}
