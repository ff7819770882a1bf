package fs

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// ErrCannotTakeOver means that this process cannot serve a mount. Nothing was changed: the version that served it before still can.
var ErrCannotTakeOver = errors.New("the mount cannot be taken over")

// answerInit reads the kernel's INIT and answers it. choose gets the INIT first, and may replace the device's protocol server. keep gets the INIT
// and the reply before the kernel does: the next daemon needs both.
func (d *device) answerInit(choose func(request []byte), keep func(request, reply []byte) error) error {
	slot := d.requests.Take()
	defer d.requests.Free(slot)
	n, err := d.read(slot.Room())
	if err != nil {
		return fmt.Errorf("read INIT: %w", err)
	}
	request := slot.Room()[:n]
	choose(request)
	reply, err := d.initReply(request)
	if err != nil {
		return err
	}
	if err := keep(request, reply); err != nil {
		return err
	}
	if err := d.write(reply); err != nil {
		return fmt.Errorf("reply to INIT: %w", err)
	}
	return nil
}

// initReply passes an INIT to the protocol server, which learns the kernel's features from it, and returns the reply. Nothing is sent to the
// kernel.
func (d *device) initReply(request []byte) ([]byte, error) {
	out := make([]byte, pageBytes)
	n, status := d.protocol.HandleRequest([][]byte{request}, [][]byte{out})
	if n < outHeaderBytes || !status.Ok() {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.EPROTO)
	}
	if errno := message(out).number(4); errno != 0 {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.Errno(-int32(errno)))
	}
	return out[:n], nil
}

// checkInitReply is initReply for a mount that is taken over. It fails unless the reply is the one that the kernel got.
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
