package fusedev

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
)

// When a daemon dies, the kernel keeps waiting for the replies to all requests that the daemon had
// read, because they belong to the open file description of /dev/fuse, which the supervisor keeps
// open. The requests themselves are in [session.Requests], which the supervisor also keeps, so the
// next daemon can replay them. The dead daemon may already have answered some of them. Replaying
// those would be wrong, because an old WRITE could overwrite newer data. The next daemon therefore
// asks the kernel which requests are still pending.
//
// FORGET and INTERRUPT requests have no reply, so the kernel does not know whether they were
// handled. Neither is replayed. As a result, the lookup count of an inode may be too high (see
// fs/inexact.go), and every replayed request counts as interrupted.

// ReplayedBit is set in the id of a request that a previous daemon had read.
const ReplayedBit = 1 << 63

// IsReplayed reports whether the request with this id may already have been executed.
func IsReplayed(unique uint64) bool { return unique&ReplayedBit != 0 }

// OriginalUnique returns the id that a request had before it was replayed.
func OriginalUnique(unique uint64) uint64 { return unique &^ ReplayedBit }

// FindUnanswered returns the requests for which the kernel is still waiting.
func (d *Device) FindUnanswered() ([]session.RequestSlot, error) {
	var waiting []session.RequestSlot
	for _, slot := range d.requests.Inherited() {
		request := message(slot.Request())
		waits := false
		switch {
		case len(request) < InHeaderBytes, request.isForget(), request.opcode() == opInterrupt:
		case request.unique()&refusedBit == 0:
			var err error
			if waits, err = d.isWaitedFor(request.unique()); err != nil {
				return nil, fmt.Errorf("cannot determine whether the kernel is waiting for a reply: %w", err)
			}
		case d.lastCrash != "":
			d.refused[readOf(request)] = true
			continue
		}
		if waits {
			waiting = append(waiting, slot)
		} else {
			d.requests.Free(slot)
		}
	}
	return waiting, nil
}

// interruptBit is set in the id of an INTERRUPT. The other bits are the id of the interrupted
// request.
const interruptBit = 1

// isWaitedFor reports whether the kernel is waiting for the reply to a request. It sends a reply to
// an INTERRUPT of that request, which has no effect, and fails if the request is not pending.
func (d *Device) isWaitedFor(unique uint64) (bool, error) {
	probe := make([]byte, OutHeaderBytes)
	binary.NativeEndian.PutUint32(probe, uint32(OutHeaderBytes))
	setUnique(probe, unique|interruptBit)
	err := linux.Retry(func() error {
		_, err := unix.Write(d.fd, probe)
		return err
	})
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// replayAll concurrently replays requests that a previous daemon had read.
func (d *Device) replayAll(slots []session.RequestSlot) {
	d.addRunning(len(slots))
	for _, slot := range slots {
		go d.replay(slot)
	}
}

// addRunning counts n goroutines that are about to handle requests.
func (d *Device) addRunning(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running += n
}

// replay handles a request that a previous daemon had read. It sets ReplayedBit in the id, so that
// handlers know that the request may already have been executed.
func (d *Device) replay(slot session.RequestSlot) {
	defer d.loopEnded()
	request := message(slot.Request())
	header := slices.Clone(request[:InHeaderBytes])
	binary.NativeEndian.PutUint64(header[uniqueAt:], request.unique()|ReplayedBit)
	if d.lastCrash != "" {
		labelGoroutine(request.unique())
	}
	d.replaying.Store(request.unique(), nil)
	defer d.replaying.Delete(request.unique())
	d.handleRequest(slot, header, request[InHeaderBytes:])
}

// isReplaying reports whether an INTERRUPT refers to a request that is being replayed, and that
// therefore already counts as interrupted.
func (d *Device) isReplaying(interrupt message) bool {
	_, ok := d.replaying.Load(interrupt.unique() &^ interruptBit)
	return ok
}
