package fs

import (
	"fmt"
	"log/slog"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Alive takes the locks that every request needs, and those of [Options].Alive, and returns. It never waits for the store or the disk: a daemon in which
// it does not return is stuck.
func (s *Server) Alive() {
	s.fs.inodes.size()
	s.fs.handles.size()
	if s.alive != nil {
		s.alive()
	}
}

// GathersWrites reports whether a mount has Writeback. reply is the reply to its INIT.
func GathersWrites(reply []byte) bool {
	if len(reply) < outHeaderBytes {
		return false
	}
	var opt Options
	opt.asNegotiated(reply)
	return opt.Writeback
}

// CanTakeOver fails with ErrCannotTakeOver if this version would answer a mount's INIT differently from the version that made the mount. It
// changes nothing.
func CanTakeOver(request, reply []byte) error {
	if err := initKept(request, reply); err != nil {
		return err
	}
	opt := Options{Log: slog.New(slog.DiscardHandler)}
	opt.asNegotiated(reply)
	return newDevice(-1, fuse.NewProtocolServer(&fileSystem{}, mountOptions(opt)), opt.Log, nil).checkInitReply(request, reply)
}

// initKept fails with ErrCannotTakeOver if the INIT of a mount and its reply were not kept.
func initKept(request, reply []byte) error {
	if len(request) < inHeaderBytes || len(reply) < outHeaderBytes {
		return fmt.Errorf("%w: its FUSE session was never initialized", ErrCannotTakeOver)
	}
	return nil
}

// asNegotiated sets the options that a mount was made with. reply is the reply to its INIT.
func (o *Options) asNegotiated(reply []byte) {
	features := negotiated(reply)
	o.Writeback = features&fuse.CAP_WRITEBACK_CACHE != 0
	o.NoResend = features&fuse.CAP_HAS_RESEND == 0
	o.noACLs = features&fuse.CAP_POSIX_ACL == 0
	o.noAsyncDirect = features&fuse.CAP_ASYNC_DIO == 0
	o.noIDMap = features&fuse.CAP_ALLOW_IDMAP == 0
}
