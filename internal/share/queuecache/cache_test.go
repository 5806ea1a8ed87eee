package queuecache_test

import (
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/share/queuecache"
	"github.com/oncelog/oncelog/log"
)

// source reads a real partition, and remembers its last result.
type source struct {
	queuecache.Source
	partition *oncelog.Partition
	download  share.Download

	last  *log.Fetched
	lease uint64 // of last, while that was open
}

func (s *source) Read(offset int64, o log.ReadOptions) (*log.Fetched, share.Download, error) {
	f, err := s.partition.Read(offset, o)
	s.last, s.lease = f, owner.Inside(f).Lease()
	return f, s.download, err
}

func TestFill_ClosesItsRead(t *testing.T) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close(t.Context())
	if err := store.CreateTopic(t.Context(), "jobs", oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	p, err := store.Find(oncelog.TopicPartition{Topic: "jobs"})
	if err != nil {
		t.Fatal(err)
	}
	for name, download := range map[string]share.Download{"at the log end": nil, "during a download": make(chan struct{})} {
		var c queuecache.Cache
		s := &source{partition: p, download: download}
		if again, pending, err := c.Fill(s, 0, log.ReadUncommitted); again || pending != download || err != nil {
			t.Errorf("%s: Fill returned %v, %v, %v", name, again, pending, err)
		}
		if owner.Inside(s.last).Lease() == s.lease {
			t.Errorf("%s: the read is still open", name)
		}
	}
}
