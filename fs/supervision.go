package fs

import (
	"fmt"
	"log/slog"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/fs/fusedev"
)

// Alive is the liveness check for the watchdog. It acquires and releases the locks that every
// request needs, and calls [Options].Alive. It never waits for the store or the disk, so a daemon
// in which it does not return is hung.
func (s *Server) Alive() {
	s.fs.inodes.size()
	s.fs.handles.size()
	s.onAlive()
}

// UsesWritebackCache reports whether a mount uses the kernel's write-back cache. reply is the reply to
// the mount's INIT request.
func UsesWritebackCache(reply []byte) bool {
	if len(reply) < fusedev.OutHeaderBytes {
		return false
	}
	var opt Options
	opt.setNegotiated(reply)
	return opt.Writeback
}

// CanTakeOver returns ErrCannotTakeOver if this binary's reply to a mount's INIT request would
// differ from the saved reply. It has no side effects.
func CanTakeOver(request, reply []byte) error {
	if err := checkInitSaved(request, reply); err != nil {
		return err
	}
	opt := Options{Log: slog.New(slog.DiscardHandler)}
	opt.setNegotiated(reply)
	server := fuse.NewProtocolServer(&fileSystem{}, mountOptions(opt))
	device := fusedev.New(-1, fusedev.Options{Protocol: server, Log: opt.Log})
	if err := device.CheckInitReply(request, reply); err != nil {
		return fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}
	return nil
}

// checkInitSaved returns ErrCannotTakeOver if the mount's INIT request or its reply was not saved.
func checkInitSaved(request, reply []byte) error {
	if len(request) < fusedev.InHeaderBytes || len(reply) < fusedev.OutHeaderBytes {
		return fmt.Errorf("%w: its FUSE session was never initialized", ErrCannotTakeOver)
	}
	return nil
}

// setNegotiated sets the options to the features that an existing mount negotiated. reply is the
// reply to the mount's INIT request.
func (o *Options) setNegotiated(reply []byte) {
	features := fusedev.Negotiated(reply)
	o.Writeback = features&fuse.CAP_WRITEBACK_CACHE != 0
	o.resend = features&fuse.CAP_HAS_RESEND != 0
	o.noACLs = features&fuse.CAP_POSIX_ACL == 0
	o.noAsyncDirect = features&fuse.CAP_ASYNC_DIO == 0
	o.noIDMap = features&fuse.CAP_ALLOW_IDMAP == 0
}
