package vfs

import "io/fs"

// Identity distinguishes a file from a later one of the same name. It is comparable, and zero if the file
// system does not say.
type Identity struct {
	inode   uint64
	content *content // in a Mem
}

// Inode returns the part of the identity that outlasts the process, or 0 if there is none.
func (i Identity) Inode() uint64 { return i.inode }

// IdentityOf returns the identity of the file that Stat described.
func IdentityOf(info fs.FileInfo) Identity {
	if m, ok := info.Sys().(memStat); ok {
		return Identity{content: m.node.file}
	}
	if i, ok := info.(identifier); ok { // it describes a view of a file
		return i.Identity()
	}
	return Identity{inode: inodeOf(info)}
}
