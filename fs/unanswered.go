package fs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/session"
)

// When a daemon dies, the kernel goes on waiting for the answers to all requests that this daemon had read: they belong to the open file description
// of /dev/fuse, which the holder keeps. The requests themselves are in [session.Requests], which it keeps too. So the next daemon can answer them. The
// dead one may have answered some already. To carry these out again would be wrong: an old WRITE would replace newer bytes. So the kernel is asked.
//
// FORGETs and INTERRUPTs have no answer, so the kernel does not know whether they were handled. Both are left out. Then the lookup count of an inode may
// be too high (see inexact.go), and every request that is answered now counts as interrupted.

// keptRequests is the name under which the keeper has the memory for requests.
const keptRequests = "requests"

// keepsRequests reports whether somebody keeps the memory for requests.
func (o *Options) keepsRequests() bool { return o.Table != nil && o.Keeper != nil && !o.released }

// keepRequests gives the memory for requests to the keeper. From then on the mount can be taken over at any moment.
func (s *Server) keepRequests(opt Options) error {
	if !opt.keepsRequests() {
		return nil
	}
	if err := opt.Keeper.Put(keptRequests, s.device.requests.FD()); err != nil {
		return err
	}
	opt.Table.KeepRequests()
	return nil
}

// inheritRequests takes the memory for requests from the keeper.
func inheritRequests(k Keeper, lock func([]byte)) (*session.Requests, error) {
	if k == nil {
		return nil, fmt.Errorf("%w: its in-flight requests were not saved", ErrCannotTakeOver)
	}
	fd, ok := k.Take(keptRequests)
	if !ok {
		return nil, fmt.Errorf("%w: the supervisor does not have its in-flight requests", ErrCannotTakeOver)
	}
	defer unix.Close(fd)
	r, err := session.OpenRequests(fd, lock)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCannotTakeOver, err)
	}
	return r, nil
}

// findUnanswered returns the requests for whose answer the kernel still waits.
func (d *device) findUnanswered() ([]session.RequestSlot, error) {
	var waiting []session.RequestSlot
	for _, slot := range d.requests.Left() {
		request := message(slot.Request())
		waits := false
		switch {
		case len(request) < inHeaderBytes, request.forgets(), request.opcode() == opInterrupt:
		case request.unique()&refusedBit == 0:
			var err error
			if waits, err = d.isWaitedFor(request.unique()); err != nil {
				return nil, fmt.Errorf("%w: cannot determine whether the kernel is waiting for a reply: %w", ErrCannotTakeOver, err)
			}
		case d.last != "":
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

// interruptBit is set in the number of an INTERRUPT. The other bits are those of the request that it interrupts.
const interruptBit = 1

// isWaitedFor asks the kernel whether it waits for the answer to a request. The question is a reply to an INTERRUPT of that request: it changes nothing,
// and fails if there is no such request.
func (d *device) isWaitedFor(unique uint64) (bool, error) {
	question := make([]byte, outHeaderBytes)
	binary.NativeEndian.PutUint32(question, uint32(outHeaderBytes))
	setUnique(question, unique|interruptBit)
	err := retry(func() error {
		_, err := unix.Write(d.fd, question)
		return err
	})
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// repeatAll answers requests that an earlier daemon had read.
func (d *device) repeatAll(slots []session.RequestSlot) {
	d.begin(len(slots))
	for _, slot := range slots {
		go d.repeat(slot)
	}
}

// begin counts goroutines that are about to answer requests.
func (d *device) begin(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running += n
}

// repeat answers a request that an earlier daemon had read. Its number is marked, so that handlers know that the request may have been carried out.
func (d *device) repeat(slot session.RequestSlot) {
	defer d.loopEnded()
	request := message(slot.Request())
	header := slices.Clone(request[:inHeaderBytes])
	binary.NativeEndian.PutUint64(header[uniqueAt:], request.unique()|repeatedBit)
	if d.last != "" {
		labelGoroutine(request.unique())
	}
	d.repeated.Store(request.unique(), nil)
	defer d.repeated.Delete(request.unique())
	d.answer(slot, header, request[inHeaderBytes:])
}

// repeats reports whether an INTERRUPT is for a request that is repeated, and so counts as interrupted anyway.
func (d *device) repeats(interrupt message) bool {
	_, ok := d.repeated.Load(interrupt.unique() &^ interruptBit)
	return ok
}
