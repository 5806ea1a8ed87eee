package serve

import (
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/oncelog/oncelog/broker"
)

// firstSocket is the descriptor of the first socket that systemd passes on.
const firstSocket = 3

// inherit uses the sockets that systemd has opened for the process, if there are any, in the order
// of the listeners. They stay open while the process restarts, so that clients wait.
func inherit(list []broker.Listener, first int) error {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil
	}
	n, err := strconv.Atoi(os.Getenv("LISTEN_FDS"))
	if err != nil || n != len(list) {
		return fmt.Errorf("systemd passes on %s sockets, and there are %d listeners for clients: give each a ListenStream", os.Getenv("LISTEN_FDS"), len(list))
	}
	for i := range list {
		file := os.NewFile(uintptr(first+i), "socket of systemd")
		list[i].Open, err = net.FileListener(file)
		if err != nil {
			return fmt.Errorf("socket %d of systemd: %w", i+1, err)
		}
		if err := file.Close(); err != nil { // the listener has a copy
			return err
		}
	}
	return nil
}

// notify sends the state of the process to systemd, if that waits for it.
func notify(state string) error {
	address := os.Getenv("NOTIFY_SOCKET")
	if address == "" {
		return nil
	}
	socket, err := net.Dial("unixgram", address)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer socket.Close()
	_, err = socket.Write([]byte(state))
	return err
}
