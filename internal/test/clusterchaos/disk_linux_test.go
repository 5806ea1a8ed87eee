package clusterchaos

import (
	"fmt"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// disk makes the file writes and syncs of a node hang. The node is an unchanged program, and no
// privilege is needed: the kernel holds each of these system calls until the test lets it continue; see
// seccomp_unotify(2). Reads and the node's log output never hang.
type disk struct {
	fail        func(error)
	gate        sync.Mutex // held while the disk hangs
	unavailable atomic.Pointer[error]
}

// diskCalls are the system calls that wait for a disk that hangs.
var diskCalls = []uint32{
	unix.SYS_PWRITE64, unix.SYS_PWRITEV, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNC_FILE_RANGE, unix.SYS_SYNCFS, unix.SYS_MSYNC,
	unix.SYS_FALLOCATE, unix.SYS_FTRUNCATE, unix.SYS_MKDIRAT, unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2,
}

// hang blocks the disk until resume. It returns an error if this machine cannot do that.
func (d *disk) hang() error {
	if err := d.unavailable.Load(); err != nil {
		return *err
	}
	d.gate.Lock()
	return nil
}

func (d *disk) resume() { d.gate.Unlock() }

// attach filters the system calls of the calling thread, and of the process that it starts, until ended
// is closed. The caller must have locked its thread, and must never unlock it.
func (d *disk) attach(ended <-chan struct{}) {
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the number of the call
	for i, number := range diskCalls {
		program = append(program, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jt: uint8(len(diskCalls) - i)})
	}
	program = append(program,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if err == nil {
		// Kernels before 5.7 refuse TSYNC_ESRCH, which has no effect here. Some of them cannot let a call continue.
		const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
		filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
		fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&filter)))
		if err = errno; errno == 0 {
			go d.serve(fd, ended)
			return
		}
	}
	d.unavailable.Store(new(fmt.Errorf("it needs seccomp notifications (Linux 5.7): %w", err)))
}

// serve lets each filtered call continue as soon as the disk does not hang.
func (d *disk) serve(fd uintptr, ended <-chan struct{}) {
	defer unix.Close(int(fd))
	for {
		select {
		case <-ended:
			return
		default:
		}
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, 200); err != nil || ready[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var notification [10]uint64 // a seccomp_notif, which begins with its id
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&notification)))
		if errno == 0 {
			errno = d.release(fd, notification[0])
		}
		if errno != 0 && errno != unix.ENOENT && errno != unix.EINTR { // ENOENT: a signal has interrupted the call
			d.fail(fmt.Errorf("pass on a system call of a node: %w", errno))
			return
		}
	}
}

// release waits while the disk hangs, and then lets a call continue.
func (d *disk) release(fd uintptr, id uint64) (errno unix.Errno) {
	d.gate.Lock()
	defer d.gate.Unlock()
	response := struct { // a seccomp_notif_resp
		id, value    uint64
		errno, flags uint32
	}{id: id, value: 0, errno: 0, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for errno = unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
	}
	return errno
}
