package serve

import (
	"errors"
	"fmt"
	"net"
	"syscall"
)

// explainListen adds the remedy to an error if a port could not be opened. setting names the flag or property with the
// address. Other errors stay as they are.
func explainListen(err error, setting string) error {
	failed, isNetwork := errors.AsType[*net.OpError](err)
	if !isNetwork || failed.Op != "listen" {
		return err
	}
	remedy := "check the address"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		remedy = "another program or another listener of this broker has the port, so stop that or choose another port"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		remedy = "this machine does not have the address, so choose one of its own"
	case errors.Is(err, syscall.EACCES):
		remedy = "this user may not open the port, so choose one from 1024 on"
	}
	return fmt.Errorf("%w; %s in %s", err, remedy, setting)
}
