package fs

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
)

// The answer to INIT has only the capabilities that the kernel offers and the options
// allow.
func TestNegotiation(t *testing.T) {
	const everything = ^uint64(0)
	for name, tc := range map[string]struct {
		opt       Options
		kernel    uint64
		has, lack uint64
	}{
		"by default": {Options{}, everything, wantedFlags, unwantedFlags | fuse.CAP_WRITEBACK_CACHE | fuse.CAP_HAS_RESEND},
		"writeback":  {Options{Writeback: true}, everything, fuse.CAP_WRITEBACK_CACHE, unwantedFlags},
		"inherited":  {Options{resend: true}, everything, wantedFlags | fuse.CAP_HAS_RESEND, unwantedFlags},
		"old kernel": {Options{Writeback: true}, wantedFlags, wantedFlags, fuse.CAP_HAS_RESEND | fuse.CAP_WRITEBACK_CACHE},
	} {
		request := fusetest.InitRequest(tc.kernel)
		tc.opt.Log = slog.New(slog.DiscardHandler)
		protocol := fuse.NewProtocolServer(&fileSystem{}, mountOptions(tc.opt))
		reply, err := fusedev.New(-1, fusedev.Options{Protocol: protocol, Log: tc.opt.Log}).InitReply(request)
		check(t, err)
		if got := fusedev.Negotiated(reply); got&tc.has != tc.has || got&tc.lack != 0 {
			t.Errorf("%s: %#x, lacks %#x, has %#x too many", name, got, tc.has&^got, got&tc.lack)
		}
		if got := fusedev.Offered(request); got != tc.kernel|fuse.CAP_INIT_EXT {
			t.Errorf("%s: offered %#x", name, got)
		}
	}
}

// A mount whose INIT this binary would answer differently cannot be taken over.
func TestCanTakeOver(t *testing.T) {
	opt := Options{Writeback: true, Log: slog.New(slog.DiscardHandler)}
	protocol := fuse.NewProtocolServer(&fileSystem{}, mountOptions(opt))
	request := fusetest.InitRequest(^uint64(0))
	reply, err := fusedev.New(-1, fusedev.Options{Protocol: protocol, Log: opt.Log}).InitReply(request)
	check(t, err)
	check(t, CanTakeOver(request, reply))

	for _, other := range [][]byte{nil, reply[:len(reply)-4]} {
		if err := CanTakeOver(request, other); !errors.Is(err, ErrCannotTakeOver) {
			t.Errorf("a reply of %d bytes: %v", len(other), err)
		}
	}
}
