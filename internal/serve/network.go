package serve

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/serve/kafkaapi"
)

// Network has the flags that say where the server is, and who may use it. Addresses are HOST:PORT. All
// fields but Listen may be empty.
type Network struct {
	Listen, Advertise string
	Peers             string // separated by commas
	// These are the names of files.
	Certificate, Key, Users string
	AllowAnonymous          bool
}

// Endpoint is the result of [Network.Resolve].
type Endpoint struct {
	flags Network
	peers kafkaapi.Peers // the own port is 0 if the kernel chooses it

	certificate *atomic.Pointer[certificate] // nil without TLS
	users       kafkaapi.Users               // as of the start; may be nil
	// These have the versions from before the files were read.
	certificateFiles, usersFile watchedFiles
}

// Resolve checks the flags, and reads their files.
func (n Network) Resolve() (e Endpoint, err error) {
	listen, err := parseAddress("--listen", n.Listen)
	if err != nil {
		return e, err
	}

	isProtected := n.Certificate != "" && n.Users != ""
	switch {
	case (n.Certificate == "") != (n.Key == ""):
		return e, errors.New("--tls-cert and --tls-key need each other")
	case isProtected && n.AllowAnonymous:
		return e, errors.New("--allow-anonymous has no effect with --tls-cert and --users; omit it")
	case !isProtected && !n.AllowAnonymous && !isLoopback(listen.Host):
		return e, fmt.Errorf("--listen %s is not a loopback address, and the server decrypts every topic; "+
			"give --tls-cert, --tls-key and --users, or accept the risk with --allow-anonymous", n.Listen)
	}

	e.flags = n
	e.peers, err = n.peers(listen)
	if err != nil {
		return e, err
	}

	e.certificateFiles, e.usersFile = watchFiles(n.Certificate, n.Key), watchFiles(n.Users)
	if n.Certificate != "" {
		first, err := n.readCertificate()
		if err != nil {
			return e, err
		}
		e.certificate = new(atomic.Pointer[certificate])
		e.certificate.Store(first)
	}
	e.users, err = n.readUsers()
	return e, err
}

func (n Network) peers(listen kafkaapi.Address) (peers kafkaapi.Peers, err error) {
	own := listen
	if n.Advertise != "" {
		own, err = parseReachable("--advertise", n.Advertise)
	} else if isWildcard(listen.Host) {
		err = fmt.Errorf("--listen %s needs --advertise with the address to which clients connect", n.Listen)
	}
	if err != nil || n.Peers == "" {
		return kafkaapi.Peers{All: []kafkaapi.Address{own}}, err
	}

	for text := range strings.SplitSeq(n.Peers, ",") {
		address, err := parseReachable("--peers", text)
		if err != nil {
			return peers, err
		}
		if slices.Contains(peers.All, address) {
			return peers, fmt.Errorf("--peers has %s twice", text)
		}
		peers.All = append(peers.All, address)
	}

	peers.Own = int32(slices.Index(peers.All, own))
	if peers.Own < 0 {
		return peers, fmt.Errorf("--peers lacks this server's address %s; add it, or correct --advertise", cmp.Or(n.Advertise, n.Listen))
	}
	return peers, nil
}

// open listens, and returns the peers with this server's real port.
func (e Endpoint) open() (net.Listener, kafkaapi.Peers, error) {
	l, err := net.Listen("tcp", e.flags.Listen)
	if err != nil {
		return nil, e.peers, fmt.Errorf("%w; choose another address with --listen", err)
	}

	peers := kafkaapi.Peers{All: slices.Clone(e.peers.All), Own: e.peers.Own}
	own := &peers.All[peers.Own]
	own.Port = cmp.Or(own.Port, int32(l.Addr().(*net.TCPAddr).Port))
	if e.certificate != nil {
		current := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &e.certificate.Load().Certificate, nil }
		l = tls.NewListener(l, &tls.Config{GetCertificate: current, MinVersion: tls.VersionTLS12})
	}
	return l, peers, nil
}

// admit refuses the other users of this machine, unless the flags say who may read. The server decrypts
// records with its own credentials, which those users lack.
func (n Network) admit(conn net.Conn) error {
	if n.Users != "" || n.AllowAnonymous {
		return nil
	}

	const fix = "start the server with --users, or admit every user with --allow-anonymous"
	uid, err := linux.LoopbackPeer(conn)
	switch {
	case err != nil:
		return fmt.Errorf("cannot identify the client's user: %w; %s", err, fix)
	case uid != 0 && int(uid) != os.Geteuid():
		return fmt.Errorf("the client's user %d is neither root nor the server's; %s", uid, fix)
	}
	return nil
}

func parseAddress(flag, text string) (kafkaapi.Address, error) {
	host, portText, _ := net.SplitHostPort(text) // the port is empty after an error
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || strings.Contains(host, " ") {
		return kafkaapi.Address{}, fmt.Errorf("%s %q is not HOST:PORT", flag, text)
	}
	return kafkaapi.Address{Host: host, Port: int32(port)}, nil
}

// parseReachable parses an address to which a client can connect.
func parseReachable(flag, text string) (kafkaapi.Address, error) {
	address, err := parseAddress(flag, text)
	if err != nil {
		return address, err
	}
	if isWildcard(address.Host) || address.Port == 0 {
		return address, fmt.Errorf("%s %s is not an address to which a client can connect; give the host's name and the port", flag, text)
	}
	return address, nil
}

func isLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host) // a name gives an invalid address
	return host == "localhost" || ip.IsLoopback()
}

func isWildcard(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return host == "" || ip.IsUnspecified()
}
