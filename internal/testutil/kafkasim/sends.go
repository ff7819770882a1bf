package kafkasim

import (
	"errors"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// transfer is a send in flight. Only the network thread uses it, until done is closed.
type transfer struct {
	Send
	result Result
	sent   int64  // bytes
	socket int    // of a plaintext send
	buffer []byte // of a TLS send; each connection has its own
	done   chan struct{}
}

// Send implements [FetchServer.Send].
func (t *threads) Send(send Send, r *Result) error {
	// The socket blocks, so that EAGAIN can come only from the segment.
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	client := os.NewFile(uintptr(pair[1]), "client")
	tr := &transfer{Send: send, socket: pair[0], buffer: make([]byte, readSize), done: make(chan struct{})}
	t.sends <- tr
	received, err := io.ReadAll(client)
	<-tr.done
	*r = tr.result
	if !send.TLS {
		r.Data = received
	}
	return errors.Join(err, client.Close())
}

// serveConnections is the loop of the network thread. Each pass polls, and then advances every send.
func (t *threads) serveConnections(selector int) {
	var active []*transfer
	events := make([]unix.EpollEvent, 1)
	for {
		idleMillis := 0
		if len(active) == 0 {
			idleMillis = 5
		}
		_, _ = unix.EpollWait(selector, events, idleMillis) // it has no descriptors, and a signal may end it
		select {
		case tr := <-t.sends:
			active = append(active, tr)
		default:
		}
		active = slices.DeleteFunc(active, t.advance)
	}
}

// advance makes one attempt of a send, and reports whether the send has ended.
func (t *threads) advance(tr *transfer) (ended bool) {
	call, err := t.attempt(tr)
	tr.result.note(call, err)
	if errors.Is(err, unix.EAGAIN) && tr.result.Delays == 1 {
		t.update(func(s *FetchState) { s.Delayed++ })
		if tr.TLS && !t.kafka45 {
			t.halt("stale bytes were sent after EAGAIN under TLS")
		}
	}
	if tr.result.Failure == "" && tr.sent < tr.Size {
		return false
	}

	if tr.result.Failure != "" && t.kafka45 {
		t.blameDisk(tr, call)
	}
	_ = unix.Close(tr.socket) // the client sees the end of its data
	close(tr.done)
	return true
}

// attempt transfers as much as the segment gives at once. It returns the last system call.
func (t *threads) attempt(tr *transfer) (call string, err error) {
	segment := t.descriptor(tr.Path)
	if err := unix.Fstat(segment, new(unix.Stat_t)); err != nil {
		return "fstat", err
	}

	if tr.TLS {
		for tr.sent < tr.Size && err == nil {
			err = t.readNext(tr.Region, tr.buffer, &tr.result)
			tr.sent = int64(len(tr.result.Data))
		}
		return "pread", err
	}

	position := tr.Offset + tr.sent
	n, err := unix.Sendfile(tr.socket, segment, &position, int(tr.Size-tr.sent))
	switch {
	case errors.Is(err, unix.EINTR): // the Go runtime's signal has ended a wait for the socket
		return "sendfile", nil
	case err != nil:
		return "sendfile", err
	case n == 0:
		return "sendfile", errEndOfFile
	}
	tr.sent += int64(n)
	return "sendfile", nil
}

// blameDisk is the reaction of Kafka 4.5 to a failed send. Only sendfile(2) can fail because of the
// client, so the scheduler then reads the rest of the region to find out.
func (t *threads) blameDisk(tr *transfer, call string) {
	if call != "sendfile" {
		t.halt("a send's " + tr.result.Failure)
		return
	}
	rest := Region{Path: tr.Path, Offset: tr.Offset + tr.sent, Size: tr.Size - tr.sent}
	go runOn(t.scheduler, func() {
		t.check(rest)
		t.update(func(s *FetchState) { s.Checks++ })
	})
}
