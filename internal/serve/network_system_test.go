//go:build system

package serve

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// connectAs returns both ends of a connection whose client socket belongs to a user. host is the server's
// address as the client writes it.
func connectAs(t *testing.T, uid int, host string) (client *os.File, server net.Conn) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ip := netip.MustParseAddr(host)
	l, err := net.Listen("tcp", netip.AddrPortFrom(ip.Unmap(), 0).String())
	check(err)
	defer l.Close()

	port := l.Addr().(*net.TCPAddr).Port
	family, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: ip.As16(), Port: port})
	if ip.Is4() {
		family, address = unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	client = os.NewFile(uintptr(fd), "client")
	t.Cleanup(func() { client.Close() })
	check(client.Chown(uid, uid))
	check(unix.Connect(fd, address))

	server, err = l.Accept()
	check(err)
	t.Cleanup(func() { server.Close() })
	return client, server
}

func TestOtherLocalUsersAreRefused(t *testing.T) {
	const nobody = 65534
	for _, host := range []string{"127.0.0.1", "::1", "::ffff:127.0.0.1"} { // Java uses the last one
		if _, conn := connectAs(t, 0, host); (Network{}).admit(conn) != nil {
			t.Errorf("root on %s: %v", host, Network{}.admit(conn))
		}

		client, conn := connectAs(t, nobody, host)
		if err := (Network{}).admit(conn); err == nil || !strings.Contains(err.Error(), "user 65534") {
			t.Errorf("nobody on %s: %v", host, err)
		}
		for _, open := range []Network{{Users: "users.txt"}, {AllowAnonymous: true}} {
			if err := open.admit(conn); err != nil {
				t.Errorf("%+v on %s: %v", open, host, err)
			}
		}

		client.Close()
		if err := (Network{}).admit(conn); err == nil {
			t.Errorf("a closed socket on %s counts as root's", host)
		}
	}
}
