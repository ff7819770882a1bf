package readreplica

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/archive/kafkaserver"
	"github.com/tierfs/tierfs/internal/base/text"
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
	listen string
	peers  kafkaserver.Peers // the own port is 0 if the kernel chooses it
	tls    *tls.Config       // may be nil
	users  kafkaserver.Users // may be nil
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

	e.listen = n.Listen
	e.peers, err = n.peers(listen)
	if err != nil {
		return e, err
	}
	e.tls, err = n.readCertificate()
	if err != nil {
		return e, err
	}
	e.users, err = n.readUsers()
	return e, err
}

func (n Network) peers(listen kafkaserver.Address) (peers kafkaserver.Peers, err error) {
	own := listen
	if n.Advertise != "" {
		own, err = parseReachable("--advertise", n.Advertise)
	} else if isWildcard(listen.Host) {
		err = fmt.Errorf("--listen %s needs --advertise with the address to which clients connect", n.Listen)
	}
	if err != nil || n.Peers == "" {
		return kafkaserver.Peers{All: []kafkaserver.Address{own}}, err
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

func (n Network) readCertificate() (*tls.Config, error) {
	if n.Certificate == "" {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(n.Certificate, n.Key)
	if err != nil {
		return nil, fmt.Errorf("--tls-cert %s with --tls-key %s: %w", n.Certificate, n.Key, err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, nil
}

func (n Network) readUsers() (kafkaserver.Users, error) {
	if n.Users == "" {
		return nil, nil
	}
	content, err := text.ReadFile(n.Users)
	if err != nil {
		return nil, fmt.Errorf("--users: %w", err)
	}
	users, err := kafkaserver.ParseUsers(content)
	if err != nil {
		return nil, fmt.Errorf("--users %s: %w", n.Users, err)
	}
	return users, nil
}

// warnOfMistakes logs what would otherwise show only as a puzzling error of a client.
func (e Endpoint) warnOfMistakes(log *slog.Logger, topics []string) {
	for _, name := range e.users.WithoutTopics(topics) {
		log.Warn("no served topic matches the globs of a user yet", "user", name)
	}

	if e.tls == nil {
		return
	}
	host := e.peers.All[e.peers.Own].Host
	if err := e.tls.Certificates[0].Leaf.VerifyHostname(host); err != nil {
		log.Warn("clients may refuse the certificate; add the advertised host to its subject alternative names, or correct --advertise", "err", err)
	}
}

// open listens, and returns the peers with this server's real port.
func (e Endpoint) open() (net.Listener, kafkaserver.Peers, error) {
	l, err := net.Listen("tcp", e.listen)
	if err != nil {
		return nil, e.peers, fmt.Errorf("%w; choose another address with --listen", err)
	}

	peers := kafkaserver.Peers{All: slices.Clone(e.peers.All), Own: e.peers.Own}
	own := &peers.All[peers.Own]
	own.Port = cmp.Or(own.Port, int32(l.Addr().(*net.TCPAddr).Port))
	if e.tls != nil {
		l = tls.NewListener(l, e.tls)
	}
	return l, peers, nil
}

func parseAddress(flag, text string) (kafkaserver.Address, error) {
	host, portText, _ := net.SplitHostPort(text) // the port is empty after an error
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || strings.Contains(host, " ") {
		return kafkaserver.Address{}, fmt.Errorf("%s %q is not HOST:PORT", flag, text)
	}
	return kafkaserver.Address{Host: host, Port: int32(port)}, nil
}

// parseReachable parses an address to which a client can connect.
func parseReachable(flag, text string) (kafkaserver.Address, error) {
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
