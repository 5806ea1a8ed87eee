package model

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// flushCalls are the system calls that wait for the disk's cache.
var flushCalls = []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNCFS, unix.SYS_MSYNC}

// notification is struct seccomp_notif of seccomp_unotify(2).
type notification struct {
	id uint64
	_  [72]byte // the thread, the call and its arguments
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	value int64
	errno int32
	flags uint32
}

// Start starts a process whose flushes, and those of its children, wait for the model. The kernel
// holds each flush until the model lets it continue, so it still reaches the real disk.
func (d *Disk) Start(process *exec.Cmd) error {
	started := make(chan error)
	go func() {
		// A filter cannot be removed. The thread stays locked, so it ends with this goroutine.
		runtime.LockOSThread()
		listener, err := filterThisThread()
		if err != nil {
			started <- fmt.Errorf("the model of a disk needs Linux 5.19 with seccomp: %w", err)
			return
		}
		if err := process.Start(); err != nil {
			started <- errors.Join(err, unix.Close(listener))
			return
		}
		go func() {
			if err := errors.Join(d.delayFlushes(listener), unix.Close(listener)); err != nil {
				d.fail(err)
			}
		}()
		started <- nil
	}()
	return <-started
}

// filterThisThread makes the flushes of this thread, and of the processes that it starts, wait for
// an answer on the descriptor that it returns.
func filterThisThread() (listener int, err error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the number of the call
	for i, call := range flushCalls {
		toNotify := uint8(len(flushCalls) - i)
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: toNotify})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// Without WAIT_KILLABLE_RECV, a signal would restart a flush and delay it twice.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

// delayFlushes answers each flush when it is due, until all processes with the filter have ended.
func (d *Disk) delayFlushes(listener int) error {
	var answers sync.WaitGroup
	defer answers.Wait()
	for {
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		_, err := unix.Poll(events, -1)
		if err == nil && events[0].Revents&unix.POLLIN == 0 {
			return nil
		}
		var n notification
		if err == nil {
			err = ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n))
		}
		if errors.Is(err, unix.EINTR) || errors.Is(err, unix.ENOENT) { // ENOENT: the caller was interrupted.
			continue
		}
		if err != nil {
			return err
		}
		due := d.flushEnd(time.Now())
		answers.Go(func() {
			SleepUntil(due)
			d.release(listener, n.id)
		})
	}
}

// release lets a flush continue.
func (d *Disk) release(listener int, id uint64) {
	r := response{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	err := error(unix.EINTR)
	for errors.Is(err, unix.EINTR) {
		err = ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r))
	}
	if err != nil && !errors.Is(err, unix.ENOENT) { // ENOENT: the caller was killed.
		d.fail(err)
	}
}

func ioctl(fd int, request uintptr, argument unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}
