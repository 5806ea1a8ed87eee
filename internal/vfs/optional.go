package vfs

import (
	"io"
	"io/fs"
	"time"
)

// This file lists the optional interfaces, and what the absence of each costs.
//
// FS and File cannot gain methods, because programs implement them. So this package finds further methods by
// type assertion, and a program's wrapper hides them all. That may cost speed, but never a protection: where
// safety is at stake, the function that asks for the method has a safe path without it.
//
// To add an interface, declare it here, add it to FullFS or FullFile, and pass it on in wrapper.go.

// FullFS is a file system with all optional methods that a wrapper passes on.
type FullFS interface {
	FS
	spacer
	resolver
	chmoder
	holderFinder
	linker
	lender
	allSyncer
	tuner
}

// FullFile is a file with all optional methods that a wrapper passes on.
type FullFile interface {
	File
	unwrapper
	syncStarter
	rangeSyncer
	holeFinder
	timeSetter
	windowOpener
	sender
	orphanChecker
}

// These interfaces concern safety. Each comment names the protection, and the safe path without the interface.
type (
	// pageCache lets Rewrite replace the stale pages that a failed sync leaves. Only the files of this package have
	// it. For any other file, see cachedFile.
	pageCache interface {
		// blockState describes the blocks of the bytes [pos, pos+n) as they are after a write-back. So a
		// sync that was skipped, as on a volatile overlay, does not look like one that has failed.
		blockState(pos, n int64) blockState
		// evict drops the clean pages of whole sections. It returns errPagesStay if some are dirty or mapped,
		// and another error if the system cannot drop pages.
		evict(pos, n int64) error
		// takeOldError discards the error of a failed write-back that no sync has reported. It writes nothing.
		takeOldError()
	}

	// ownWrapper is a wrapper of this module, which is known to keep the bytes at their positions; see
	// SamePositions. Without it, Rewrite compares the file with the one that it wraps.
	ownWrapper interface {
		unwrapper
		keepsPositions()
	}

	// writeWatcher is a result of FS.Lock that notices the failed writes that SyncAll misses. Without it,
	// WriteWatch.Check refuses, and the caller syncs file by file.
	writeWatcher interface {
		// FailedWrite returns an error if a write has failed since the lock was taken or since the last
		// call. It returns errors.ErrUnsupported if one of the directories is on another file system.
		FailedWrite(dirs []string) error
	}

	// spacer keeps compaction and cluster nodes from filling the disk. Without it, Space asks the underlying
	// file system.
	spacer interface {
		Space(dir string) (free, total int64)
	}

	// resolver keeps a backup out of its own source. Without it, Contains compares identities.
	resolver interface {
		Resolve(name string) (string, error)
	}

	// chmoder takes old files with secrets away from other users. Without it, Chmod changes the underlying file.
	chmoder interface {
		Chmod(name string, mode fs.FileMode) error
	}

	// holderFinder keeps a check of a directory in use from reporting changes as damage. Without it, Holder asks
	// the underlying file.
	holderFinder interface {
		Holder(name string) string
	}

	// orphanChecker keeps a removed file from being shortened while a backup or a reader has it. Without it, the
	// file is never shortened.
	orphanChecker interface {
		CheckOrphan() error
	}

	// identifier is an fs.FileInfo of a view of a file. It lets readers notice a replaced segment. Without it,
	// IdentityOf uses the method Sys.
	identifier interface {
		Identity() Identity
	}
)

// The absence of these interfaces costs only speed or space.
type (
	// unwrapper is a file that keeps its bytes in another one. Without it, Rewrite
	// has to search for that file.
	unwrapper interface {
		Unwrap() File
	}

	// linker is a file system on which files can share their bytes. Without it, files are copied.
	linker interface {
		Link(oldname, newname string) error
		Clone(oldname, newname string) error
	}

	// lender is a file system on which a directory can be borrowed. Without it, compaction does not pause for
	// the backup of another process, which then notices the replaced segment and begins again.
	lender interface {
		Borrow(dir string) (io.Closer, error)
		Borrowed(dir string) bool
	}

	// allSyncer is a file system that can sync many files with a few flushes. Without it, each is synced alone.
	allSyncer interface {
		CanSyncAll(dir string) bool
		SyncAll(dirs []string) error
	}

	// wholeReader is a file system that has a shorter way to read a file in the usual case. If that fails,
	// ReadFile finds out why. Wrapper does not pass it on, because it would bypass the wrapper's own Open.
	wholeReader interface {
		readWhole(name string, limit int64) (b []byte, ok bool)
	}

	// syncStarter is a file that can start its write-back. Without it, the next sync takes longer.
	syncStarter interface {
		StartSync(pos, n int64) error
	}

	// rangeSyncer is a file that can write back a part. Without it, the next sync takes longer.
	rangeSyncer interface {
		SyncRange(pos, n int64) error
	}

	// holeFinder is a file that knows where its data ends. Without it, its unused space is read too.
	holeFinder interface {
		DataEnd(size int64) int64
	}

	// timeSetter is a file whose modification time can be set. Without it, a compacted segment looks newer,
	// so it may be kept longer.
	timeSetter interface {
		SetModified(time.Time) error
	}

	// windowOpener is a file of which a part can be mapped. Without it, reads copy the bytes.
	windowOpener interface {
		OpenWindow(pos, size int64) (Window, error)
	}

	// sender is a file that can pass its bytes to a socket. Without it, they are copied.
	sender interface {
		SendFile(socket uintptr, pos int64, n int) (int, error)
	}
)

// tuner is a file system that makes tests take rare paths. Its absence costs only their coverage.
type tuner interface {
	Tuning() Tuning
}
