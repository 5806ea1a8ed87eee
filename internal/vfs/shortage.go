package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// A shortage is a lack of space or of file descriptors. The operation has lost nothing, and can be repeated. This file
// has the only predicates for that. A sync that has found no space is never a shortage, because the kernel may have
// discarded its data.

// ErrNoSpace is the form in which programs get a full disk. Its text is that of earlier releases.
var ErrNoSpace = errors.New("oncelog: no space left on device")

// IsFull reports whether an error means that the disk is full or the user's quota is used. It accepts the error of a
// system call and ErrNoSpace, but no failed sync.
func IsFull(err error) bool {
	isFull := errors.Is(err, ErrNoSpace) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	return isFull && !IsFailedSync(err)
}

// IsOutOfFiles reports whether an error means that the process or the system has no free file descriptor.
func IsOutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// IsShortage reports whether IsFull or IsOutOfFiles accepts an error.
func IsShortage(err error) bool { return IsFull(err) || IsOutOfFiles(err) }

// NoSpace makes an error that IsFull accepts match ErrNoSpace, and returns other errors as they are.
func NoSpace(err error) error {
	if IsFull(err) && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// syncError marks the error of a sync that a Guard has made.
type syncError struct{ cause error }

func (e *syncError) Error() string { return e.cause.Error() }
func (e *syncError) Unwrap() error { return e.cause }

// markSync marks the result of a sync. Without a descriptor, no sync was attempted.
func markSync(err error) error {
	if err == nil || IsOutOfFiles(err) {
		return err
	}
	return &syncError{err}
}

// IsFailedSync reports whether an error comes from a sync of a Guard, or from one that the Guard has refused.
func IsFailedSync(err error) bool {
	_, failed := errors.AsType[*syncError](err)
	_, refused := errors.AsType[*FailedSyncError](err)
	return failed || refused
}

// SyncCause returns why a sync has failed, or err itself if that is no failed sync. It is for a caller that discards
// what the sync has covered, and writes it anew next time. Only for such a caller is a full disk a shortage.
func SyncCause(err error) error {
	if refused, ok := errors.AsType[*FailedSyncError](err); ok {
		return refused.Cause
	}
	if failed, ok := errors.AsType[*syncError](err); ok {
		return failed.cause
	}
	return err
}
