package linux

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestPeerMay(t *testing.T) {
	const owner, group = 10, 20
	for _, c := range []struct {
		peer Peer
		mode uint32
		want bool
	}{
		{Peer{}, 0, true},
		{Peer{UID: owner}, 0o700, true},
		{Peer{UID: 11}, 0o750, false},
		{Peer{UID: 11}, 0o751, false},
		{Peer{UID: 11}, 0o755, true},
		{Peer{UID: 11, Groups: []uint32{1, group}}, 0o750, true},
		{Peer{UID: 11, Groups: []uint32{group}}, 0o705, false},
	} {
		if got := c.peer.May(unix.R_OK|unix.X_OK, c.mode, owner, group); got != c.want {
			t.Errorf("%+v with the mode %o: got %t", c.peer, c.mode, got)
		}
	}
}
