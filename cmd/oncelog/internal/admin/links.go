package admin

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// link leads to the page of a topic or a group.
type link struct{ URL, Name string }

// TopicLink returns the link to a topic. The name of a topic needs no escaping.
func (f *frame) TopicLink(name string) link { return link{f.Root + "topics/" + name, name} }

// GroupLink returns the link to a group. A path cannot have every name: browsers remove "." and "..", proxies decode
// slashes, and a name can have 32 KiB. So a name that a topic could not have is replaced by its digest.
func (f *frame) GroupLink(name string) link {
	if topic.CheckName(name) == nil {
		return link{f.Root + "groups/" + name, name}
	}
	return link{f.Root + "groups/?id=" + digestOf(name), name}
}

// digestOf returns a short text that identifies a name, on every node and after a restart.
func digestOf(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:16])
}

// LinkWith returns the link to this page with a parameter set.
func (f *frame) LinkWith(key, value string) string {
	query := maps.Clone(f.query)
	query.Set(key, value)
	return "?" + query.Encode()
}

// FollowLink returns the link to this page as it loads itself again.
func (f *frame) FollowLink() string {
	query := maps.Clone(f.query)
	query.Del("paused")
	query.Del("all")
	return "?" + query.Encode()
}

// LeaderLink returns the link to this page on the leader. It returns "" if there is no leader, or if the leader has
// not published the address of its status page.
func (f *frame) LeaderLink() string {
	for _, m := range f.Cluster.Members {
		if m.Node == f.Cluster.Leader && m.URL != "" {
			return strings.TrimSuffix(m.URL+"/"+f.path+f.FollowLink(), "?")
		}
	}
	return ""
}
