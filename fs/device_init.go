package fs

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// ErrCannotTakeOver means that this process cannot serve a mount. Nothing was changed, so the
// binary that served the mount before can still serve it.
var ErrCannotTakeOver = errors.New("the mount cannot be taken over")

// handleInit reads the kernel's INIT request and replies to it. keep is called with the request and the
// reply before the reply is sent, because the next daemon needs both.
func (d *device) handleInit(keep func(request, reply []byte) error) error {
	slot := d.requests.Take()
	defer d.requests.Free(slot)
	n, err := d.read(slot.Buffer())
	if err != nil {
		return fmt.Errorf("read INIT: %w", err)
	}
	request := slot.Buffer()[:n]
	reply, err := d.initReply(request)
	if err != nil {
		return err
	}
	if err := keep(request, reply); err != nil {
		return err
	}
	if err := d.write(reply, nil); err != nil {
		return fmt.Errorf("reply to INIT: %w", err)
	}
	return nil
}

// initReply passes an INIT to the protocol server, which learns the kernel's features from it, and
// returns the reply. Nothing is sent to the kernel.
func (d *device) initReply(request []byte) ([]byte, error) {
	out := make([]byte, pageBytes)
	n, status := d.protocol.HandleRequest([][]byte{request}, [][]byte{out})
	if n < outHeaderBytes || !status.Ok() {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.EPROTO)
	}
	if errno := message(out).uint32At(4); errno != 0 {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.Errno(-int32(errno)))
	}
	return out[:n], nil
}

// checkInitReply is initReply for a takeover. It fails unless the new reply equals the reply that
// the kernel received.
func (d *device) checkInitReply(request, reply []byte) error {
	now, err := d.initReply(request)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}
	if differs := initDifference(reply, now); differs != "" {
		return fmt.Errorf("%w: it was mounted with different FUSE parameters: %s", ErrCannotTakeOver, differs)
	}
	return nil
}
