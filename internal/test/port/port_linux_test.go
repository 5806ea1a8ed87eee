package port

import (
	"net"
	"slices"
	"testing"
)

func TestReserve(t *testing.T) {
	reserved, err := Reserve(200)
	if err != nil {
		t.Fatal(err)
	}
	listen := func(address string) *net.TCPAddr {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().(*net.TCPAddr)
	}
	for _, address := range reserved { // A server starts and stops on each.
		listen(address.String())
	}
	// Linux chooses among about 7,000 ports, so dozens of these would get a port that is not reserved any more.
	for range 2000 {
		if got := listen("127.0.0.1:0").AddrPort(); slices.Contains(reserved, got) {
			t.Fatalf("another listener got %s", got)
		}
	}
}
