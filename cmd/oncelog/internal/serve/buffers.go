package serve

import (
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	writeBufferProperty = "oncelog.write.buffer.bytes"
	journalProperty     = "oncelog.journal.bytes"
	parallelProperty    = "oncelog.journal.parallel"
	tailProperty        = "oncelog.tail.bytes"
	backlogProperty     = "oncelog.backlog.max.bytes"

	socketProperty        = "oncelog.socket.buffer.bytes"
	clusterBufferProperty = "oncelog.cluster.buffer.bytes"
	pointBufferProperty   = "oncelog.tier.checkpoint.buffer.bytes"
)

// The smallest sizes that the store accepts, and the largest size of the journal and of the mapped file.
const (
	writeBufferBytesMin = 2 << 20
	tailBytesMin        = 256 << 10
	fileBytesMax        = 64 << 30
)

// buffers returns the properties for the sizes of the write path.
func (s *serving) buffers() []property {
	o := &s.options.Store
	return []property{
		{writeBufferProperty, size(writeBufferBytesMin, unlimited, &o.MemoryBytes)},
		{journalProperty, size(wal.JournalBytesMin, fileBytesMax, &o.JournalBytes)},
		{parallelProperty, func(v settings.Value) {
			if choice := v.Choice("auto", "true", "false"); choice == "true" || choice == "false" {
				o.ParallelJournal = new(choice == "true")
			}
		}},
		{tailProperty, size(tailBytesMin, fileBytesMax, &o.TailBytes)},
		{backlogProperty, func(v settings.Value) {
			n, _ := v.Number(-1)
			o.BacklogBytesMax = max(n, 0)
		}},
	}
}

func size(least, most int64, into *int64) func(settings.Value) {
	return func(v settings.Value) {
		if n, ok := v.Number(least); ok && n > most {
			v.Want("at most " + ui.SizeText(most))
		} else if ok {
			*into = n
		}
	}
}

func (s *serving) setSocketBuffer(v settings.Value) {
	bytes := int64(-1)
	if v.Text != "-1" {
		size(4<<10, 512<<20, &bytes)(v)
	}
	s.options.SocketBufferBytes = int(bytes)
}

// checkBuffers refuses the sizes that this broker cannot use. It only warns about those of the other durability,
// because a program may have given that durability to single topics.
func (s *serving) checkBuffers(p *settings.Properties) {
	o, inCluster := &s.options.Store, p.Get("oncelog.cluster").Text != ""
	for _, b := range []struct {
		name       string
		durability oncelog.Durability
		fileBytes  int64
	}{
		{writeBufferProperty, oncelog.DurabilityFsync, 0}, {journalProperty, oncelog.DurabilityFsync, o.JournalBytes},
		{parallelProperty, oncelog.DurabilityFsync, 0},
		{tailProperty, oncelog.DurabilityOS, o.TailBytes}, {backlogProperty, oncelog.DurabilityOS, 0},
	} {
		switch v := p.Get(b.name); {
		case v.Text == "":
		case s.memory && b.name != writeBufferProperty:
			v.Refuse(needsFiles)
		case inCluster && b.name == journalProperty:
			v.Refuse("is not possible in a cluster, whose Raft log replaces the journal: leave it out")
		case inCluster && b.durability == oncelog.DurabilityOS:
			v.Refuse("is for os durability, which a cluster does not have: leave it out")
		case (b.durability == oncelog.DurabilityOS) != (o.Durability == oncelog.DurabilityOS):
			v.Warn("only applies to topics with %v durability, which is not this broker's default", b.durability)
			fallthrough
		default:
			s.checkSpace(v, b.fileBytes)
		}
	}
}

// checkSpace compares the size of a file with the disk, because the store creates the file only with the first append.
// A full disk is no reason to refuse, since the broker must start so that topics can be deleted.
func (s *serving) checkSpace(v settings.Value, bytes int64) {
	dir := s.dir
	if _, err := os.Stat(dir); err != nil {
		dir = filepath.Dir(filepath.Clean(dir))
	}
	switch free, total := vfs.Space(vfs.Machine(), dir); {
	case total <= 0: // it is unknown
	case bytes > total:
		v.Refuse("is larger than the disk of %s, which has %s: lower it", s.dir, ui.SizeText(total))
	case bytes > free:
		v.Warn("is larger than the free space of %s, which is %s: lower it, or free space", s.dir, ui.SizeText(free))
	}
}

var bufferProperties = []Description{
	{writeBufferProperty, "integer", "67108864", "Memory for `fsync` appends that are not in their segments yet, at least 2 MiB. Appends wait when it is full." + shrinks, ""},
	{journalProperty, "integer", "67108864", "Size of the journal for `fsync` appends, from 64 KiB to 64 GiB. A larger one absorbs longer bursts, and makes recovery take longer. " +
		"A cluster has no journal, and refuses this property.", ""},
	{parallelProperty, "string", "auto", "Whether the journal takes its path for many cores: `true`, `false`, or `auto` for eight cores and more. " +
		"Both paths give the same guarantees, and [the benchmark suite](../how-to/sizing.md#find-what-limits-a-node) shows which is faster.", ""},
	{tailProperty, "integer", "67108864", "Size of the memory-mapped file for `os` appends, from 256 KiB to 64 GiB. Each busy partition uses up to 1 MiB of it. " +
		"The file takes at most half of the free disk space. A cluster refuses this property." + shrinks, ""},
	{backlogProperty, "integer", "-1", "Bytes that a partition with `os` durability accepts after its last checkpoint before appends wait for the next one. " +
		"This bounds the time of recovery. -1 and 0 mean no limit. A cluster refuses this property.", ""},
}
