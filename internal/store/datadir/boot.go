package datadir

import (
	"bytes"
	"encoding/hex"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// BootFile exists if the store or one of its topics is at DurabilityOS, and has the boot of the
// machine and the level of the store at the last opening. After a crash without a mapped file, it
// shows whether the power failed or only the process, and which level the appends had.
//
// The file is one line with the machine's boot id as 32 hexadecimal digits, followed by " fsync" if that is the store's
// mode.
const BootFile = layout.Boot

// bootFsync ends BootFile if the store is at DurabilityFsync.
const bootFsync = " fsync\n"

// BootText returns the content of BootFile for a boot and the level of the store.
func BootText(boot [16]byte, level log.Durability) []byte {
	if level == log.DurabilityFsync {
		return append(hex.AppendEncode(nil, boot[:]), bootFsync...)
	}
	return append(hex.AppendEncode(nil, boot[:]), '\n')
}

// BootLevel returns the level of the store according to the content of BootFile.
func BootLevel(text []byte) log.Durability {
	if bytes.HasSuffix(text, []byte(bootFsync)) {
		return log.DurabilityFsync
	}
	return log.DurabilityOS
}

// LostPower reports whether a partition is known to have had os durability when its machine stopped. Any part of
// what it had not synced may then be missing.
func (d *Dir) LostPower(m StoredPartition) bool {
	if d.Stop(m).Clean {
		return false
	}
	text, err := vfs.ReadFile(d.FS, filepath.Join(d.Path, BootFile), RootFileMax)
	if err != nil {
		return false
	}
	place, err := d.FS.Place(d.Path)
	if err != nil || place.NoBoot {
		return false
	}
	level := BootLevel(text)
	return m.Topic.Durability(level) == log.DurabilityOS && !bytes.Equal(text, BootText(place.Boot, level))
}
