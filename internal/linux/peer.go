package linux

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Peer is the user at the other end of a Unix socket.
type Peer struct {
	UID    uint32
	Groups []uint32 // with the primary group
}

// UnixPeer returns the credentials with which the client of a connection has connected.
func UnixPeer(conn *net.UnixConn) (p Peer, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return p, err
	}
	failed := raw.Control(func(fd uintptr) { p, err = peerOf(fd) })
	return p, errors.Join(err, failed)
}

func peerOf(fd uintptr) (Peer, error) {
	user, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return Peer{}, fmt.Errorf("read the client's credentials: %w", err)
	}

	var groups [1024]uint32
	size := uint32(unsafe.Sizeof(groups))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
		uintptr(unsafe.Pointer(&groups)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 { // the user has too many groups, so only the primary one counts
		size = 0
	}
	return Peer{UID: user.Uid, Groups: append(groups[:size/4], user.Gid)}, nil
}

// May reports whether the mode bits of a file give the peer some permissions, such as R_OK|X_OK.
func (p Peer) May(wanted, mode, uid, gid uint32) bool {
	switch {
	case p.UID == 0, p.UID == uid: // the owner may change the mode
		return true
	case slices.Contains(p.Groups, gid):
		mode >>= 3
	}
	return mode&wanted == wanted
}

// diagSocket is struct inet_diag_sockid of linux/inet_diag.h.
type diagSocket struct {
	SourcePort, DestinationPort [2]byte // big-endian
	Source, Destination         [16]byte
	Interface                   uint32
	Cookie                      uint64
}

// diagRequest is a netlink message with a struct inet_diag_req_v2.
type diagRequest struct {
	Header                 unix.NlMsghdr
	Family, Protocol, _, _ uint8
	States                 uint32
	Socket                 diagSocket
}

// diagResponse is a netlink message with a struct inet_diag_msg.
type diagResponse struct {
	Header         unix.NlMsghdr
	_, State, _, _ uint8
	Socket         diagSocket
	_, _, _, UID   uint32
}

// LoopbackPeer returns the user who owns the other end of a TCP connection within this machine. See
// sock_diag(7).
func LoopbackPeer(conn net.Conn) (uid uint32, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	defer unix.Close(fd)

	request := requestFor(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	message, _ := binary.Append(nil, binary.NativeEndian, request) // the type has a fixed size
	if _, err := unix.Write(fd, message); err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	message = make([]byte, 4<<10)
	if _, err := unix.Read(fd, message); err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}

	// The kernel reports root as the owner of a socket that its client has closed.
	var response diagResponse
	_, _ = binary.Decode(message, binary.NativeEndian, &response) // the buffer is large enough
	if response.Header.Type != unix.SOCK_DIAG_BY_FAMILY || response.State != unix.BPF_TCP_ESTABLISHED {
		return 0, errors.New("the client has closed its socket, or the kernel lacks the module tcp_diag")
	}
	return response.UID, nil
}

// requestFor returns the request for the socket that is connected from one address to another.
func requestFor(from, to *net.TCPAddr) diagRequest {
	const noCookie = 1<<64 - 1

	r := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, Socket: diagSocket{Cookie: noCookie}}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	source, destination := from.IP, to.IP
	if source.To4() != nil { // this also finds Java's IPv6 sockets with mapped addresses
		r.Family = unix.AF_INET
		source, destination = source.To4(), destination.To4()
	}
	copy(r.Socket.Source[:], source)
	copy(r.Socket.Destination[:], destination)
	binary.BigEndian.PutUint16(r.Socket.SourcePort[:], uint16(from.Port))
	binary.BigEndian.PutUint16(r.Socket.DestinationPort[:], uint16(to.Port))
	return r
}
