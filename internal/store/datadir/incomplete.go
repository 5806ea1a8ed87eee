package datadir

import (
	"errors"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ErrIncomplete reports a directory that a restore or a backup has not finished. It is not damage: a
// repair would turn the files that happen to be there into a store.
var ErrIncomplete = errors.New("the directory is incomplete, because a restore or a backup into it is running or was interrupted; " +
	"run that command again")

// incompleteManifest is in the place of the manifest until a copy is complete.
const incompleteManifest = "This directory is incomplete, because a restore was interrupted. Remove it.\n"

// MarkIncomplete durably replaces the manifest of a directory, so that nothing opens or repairs the
// directory until it gets a real one.
func MarkIncomplete(fsys vfs.FS, dir string) error {
	return vfs.Replace(fsys, filepath.Join(dir, ManifestFile), []byte(incompleteManifest))
}

// ReceivingFile is an empty file that marks the incomplete backup of a running node. Such a backup is written as a
// member of the cluster, which needs a real manifest. EndDetach removes the file.
const ReceivingFile = layout.Receiving

// MarkReceiving replaces the mark of MarkIncomplete with ReceivingFile.
func MarkReceiving(fsys vfs.FS, dir string) error {
	if err := vfs.Replace(fsys, filepath.Join(dir, ReceivingFile), nil); err != nil {
		return err
	}
	return RemoveFile(fsys, filepath.Join(dir, ManifestFile))
}
