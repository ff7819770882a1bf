//go:build system

package fusedev

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
)

// pipedDevice returns a device and a socket on which the test plays the kernel. Each packet is a
// message.
func pipedDevice(t *testing.T, raw fuse.RawFileSystem) (d *Device, kernel int) {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	check(t, err)
	for _, fd := range pair {
		check(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 4<<20))
	}
	d = New(pair[0], testOptions(raw, 0))
	check(t, d.OpenSlots(session.NewRequests))
	s := fusetest.NewStopper(t)
	d.opt.Receive = s.Receive
	t.Cleanup(func() {
		s.End(d)
		s.Close()
		d.Close()
		_ = unix.Close(pair[0])
		_ = unix.Close(pair[1])
	})
	return d, pair[1]
}

func send(t testing.TB, kernel int, m []byte) {
	t.Helper()
	_, err := unix.Write(kernel, m)
	check(t, err)
}

// receiveReply receives the next reply, and returns its request id, error and body.
func receiveReply(t testing.TB, kernel int) (unique uint64, errno unix.Errno, body []byte) {
	t.Helper()
	fds := []unix.PollFd{{Fd: int32(kernel), Events: unix.POLLIN}}
	check(t, linux.Retry(func() error {
		n, err := unix.Poll(fds, 20000)
		if err == nil && n == 0 {
			err = errors.New("no reply")
		}
		return err
	}))
	m := make([]byte, 2<<20)
	n, err := unix.Read(kernel, m)
	check(t, err)
	if n < OutHeaderBytes || int(binary.NativeEndian.Uint32(m)) != n {
		t.Fatalf("a reply of %d bytes says %d", n, binary.NativeEndian.Uint32(m))
	}
	return binary.NativeEndian.Uint64(m[8:]), unix.Errno(-int32(binary.NativeEndian.Uint32(m[4:]))), m[OutHeaderBytes:n]
}

const (
	opStatFs = 17
	opWrite  = 16
	opUnique = 1000 // first request id of a test
)

func readBody(size uint32) []byte {
	b := make([]byte, 40)
	binary.NativeEndian.PutUint32(b[16:], size)
	return b
}

func writeBody(data []byte) []byte {
	b := make([]byte, 40)
	binary.NativeEndian.PutUint32(b[16:], uint32(len(data)))
	return append(b, data...)
}

func pattern(size int, seed byte) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i>>8) ^ byte(i)*31 ^ seed
	}
	return b
}

// A READ of any size is answered in full. The reply has no bytes from the buffer's last use.
func TestDeviceReads(t *testing.T) {
	s := &scripted{read: func(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
		if len(buf) != int(in.Size) {
			t.Errorf("a buffer of %d bytes for %d", len(buf), in.Size)
		}
		n := copy(buf, pattern(int(in.Size)-int(in.Offset), byte(in.Size)))
		return InPlace(n), fuse.OK
	}}
	d, kernel := pipedDevice(t, s)
	d.Start()
	for i, size := range []int{0, 1, 4096, 4097, mediumPayload, mediumPayload + 1, MaxRequest} {
		for _, short := range []int{0, min(size, 7)} {
			body := readBody(uint32(size))
			binary.NativeEndian.PutUint64(body[8:], uint64(short))
			send(t, kernel, fusetest.Request(opRead, uint64(opUnique+i), 5, body))
			unique, errno, got := receiveReply(t, kernel)
			if unique != uint64(opUnique+i) || errno != 0 || !bytes.Equal(got, pattern(size-short, byte(size))) {
				t.Errorf("READ of %d, %d less: %d, %v, %d bytes", size, short, unique, errno, len(got))
			}
		}
	}
}

// The data of a WRITE arrives intact, from zero bytes to the maximum, and on both sides of the size
// limit of a small request.
func TestDeviceWrites(t *testing.T) {
	var mu sync.Mutex
	var got []byte
	s := &scripted{writev: func(in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
		mu.Lock()
		defer mu.Unlock()
		got = bytes.Join(data, nil)
		return in.Size, fuse.OK
	}}
	d, kernel := pipedDevice(t, s)
	d.Start()
	for _, size := range []int{0, 1, session.SmallRequest - 80, session.SmallRequest - 79, 4096, MaxRequest} {
		send(t, kernel, fusetest.Request(opWrite, opUnique, 5, writeBody(pattern(size, 3))))
		_, errno, body := receiveReply(t, kernel)
		if errno != 0 || int(binary.NativeEndian.Uint32(body)) != size || !bytes.Equal(got, pattern(size, 3)) {
			t.Errorf("WRITE of %d: %v, %d bytes arrived", size, errno, len(got))
		}
	}
}

// An error in a handler, or before it, is answered, so that no caller waits for ever.
func TestDeviceRepliesWithErrors(t *testing.T) {
	s := &scripted{
		read: func(<-chan struct{}, *fuse.ReadIn, []byte) (fuse.ReadResult, fuse.Status) {
			return nil, fuse.EIO
		},
	}
	d, kernel := pipedDevice(t, s)
	d.Start()
	for name, tc := range map[string]struct {
		request []byte
		want    unix.Errno
	}{
		"error":               {fusetest.Request(opRead, opUnique, 1, readBody(4096)), unix.EIO},
		"too short":           {fusetest.Request(opRead, opUnique, 1, nil), unix.EIO},
		"unknown operation":   {fusetest.Request(4711, opUnique, 1, nil), unix.ENOSYS},
		"copy of 64 bits":     {fusetest.Request(53, opUnique, 1, make([]byte, 64)), unix.ENOSYS},
		"synchronize all":     {fusetest.Request(50, opUnique, 1, make([]byte, 8)), unix.ENOSYS},
		"interrupt of no one": {fusetest.Request(36, opUnique, 0, make([]byte, 8)), unix.EAGAIN},
	} {
		send(t, kernel, tc.request)
		if unique, errno, _ := receiveReply(t, kernel); unique != opUnique || errno != tc.want {
			t.Errorf("%s: %d, %v", name, unique, errno)
		}
	}
}

// While handlers wait, another goroutine reads requests, and an INTERRUPT reaches the handler of
// its request.
func TestDeviceInterrupts(t *testing.T) {
	const waiting = 100
	s := &scripted{read: func(cancel <-chan struct{}, _ *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
		<-cancel
		return nil, fuse.EINTR
	}}
	d, kernel := pipedDevice(t, s)
	d.Start()
	for i := range waiting {
		send(t, kernel, fusetest.Request(opRead, uint64(opUnique+2*i), 5, readBody(4096)))
	}
	left := map[uint64]bool{}
	for i := range waiting {
		left[uint64(opUnique+2*i)] = true
	}
	interrupt := func(unique uint64) {
		send(t, kernel, fusetest.Request(36, unique|1, 0, binary.NativeEndian.AppendUint64(nil, unique)))
	}
	for unique := range left {
		interrupt(unique)
	}
	for len(left) > 0 {
		unique, errno, _ := receiveReply(t, kernel)
		switch {
		case unique&1 != 0 && errno == unix.EAGAIN: // the INTERRUPT was handled before its request
			interrupt(unique &^ 1)
		case errno != unix.EINTR || !left[unique]:
			t.Fatalf("%d: %v", unique, errno)
		}
		delete(left, unique)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.idle > d.readers+1 {
		t.Errorf("%d goroutines wait for requests", d.idle)
	}
}

// Slow FORGETs, such as those of a deleted topic's segments, stall no other request. The number of
// their goroutines is limited.
func TestDeviceForgets(t *testing.T) {
	hold, begun := make(chan struct{}), make(chan struct{}, 2*maxForgets)
	release := sync.OnceFunc(func() { close(hold) })
	defer release()
	d, kernel := pipedDevice(t, &scripted{
		forget: func() { begun <- struct{}{}; <-hold },
		statfs: func() fuse.Status { return fuse.OK },
	})
	d.Start()
	requireReply := func() {
		t.Helper()
		send(t, kernel, fusetest.Request(opStatFs, opUnique, 1, nil))
		if _, errno, _ := receiveReply(t, kernel); errno != 0 {
			t.Error(errno)
		}
	}
	forget := func() { send(t, kernel, fusetest.Request(opForget, opUnique, 5, make([]byte, 8))) }
	for range maxForgets - 1 {
		forget()
		<-begun
	}
	requireReply()
	for range 2 { // for the goroutine that has answered, and the one that it has started
		forget()
		<-begun
	}
	d.mu.Lock()
	if d.running != maxForgets+1 {
		t.Errorf("%d goroutines", d.running)
	}
	d.mu.Unlock()
	release()
	requireReply()
}

// A device that can no longer read reports that, answers the requests that it has read, and ends.
func TestDeviceFails(t *testing.T) {
	d, kernel := pipedDevice(t, &scripted{})
	gone := make(chan struct{})
	d.opt.OnEnd = func() { close(gone) }
	d.Start()
	send(t, kernel, []byte("no request"))
	<-d.ended
	<-gone
	if d.Err() == nil {
		t.Error("no cause")
	}
}

// Notifications reach the kernel with the code and the bytes that the FUSE protocol
// defines.
func TestNotifications(t *testing.T) {
	d, kernel := pipedDevice(t, &scripted{})
	for name, tc := range map[string]struct {
		tell func() fuse.Status
		code int32
		body []byte
	}{
		"inode": {func() fuse.Status { return d.InodeNotify(0x0102, -1, 0) }, 2, binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(nil, 0x0102), 1<<64-1), 0)},
		"pages": {func() fuse.Status { return d.InodeNotify(7, 4096, 8192) }, 2, binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(nil, 7), 4096), 8192)},
		"names": {d.EpochNotify, 8, nil},
	} {
		if status := tc.tell(); status != fuse.OK {
			t.Errorf("%s: %v", name, status)
		}
		unique, errno, body := receiveReply(t, kernel)
		if unique != 0 || int32(-errno) != tc.code || !bytes.Equal(body, tc.body) {
			t.Errorf("%s: number %d, code %d, %x", name, unique, -int32(errno), body)
		}
	}
}

// Buffers are large enough and locked in memory, and the pool keeps only a fixed number of free
// buffers of each size.
func TestBuffers(t *testing.T) {
	b := newBuffers(slog.New(slog.DiscardHandler))
	defer b.close()
	var lent [][]byte
	for range 300 {
		for _, payload := range []int{0, 4096, 4097, mediumPayload, mediumPayload + 1} {
			p := b.get(payload)
			if len(p) < pageBytes+payload {
				t.Fatalf("%d bytes for %d", len(p), payload)
			}
			p[0], p[len(p)-1] = 1, 1
			lent = append(lent, p)
		}
	}
	for _, p := range lent {
		b.put(p)
	}
	for i := range b.classes {
		if c := &b.classes[i]; len(c.free) != c.maxFree {
			t.Errorf("%d of %d bytes are kept", len(c.free), c.size)
		}
	}
	big := b.get(8 << 20)
	if len(big) < 8<<20 {
		t.Errorf("%d bytes", len(big))
	}
	b.put(big)
	if !b.locked() {
		t.Error("not locked: root may")
	}
}

// Buffers are locked in memory, so that a crash fails no request.
func TestBuffersAreLocked(t *testing.T) {
	lockedKiB := func() string {
		status, err := os.ReadFile("/proc/self/status")
		check(t, err)
		_, after, _ := strings.Cut(string(status), "VmLck:")
		kib, _, _ := strings.Cut(after, "kB")
		return strings.TrimSpace(kib)
	}
	b := newBuffers(slog.New(slog.DiscardHandler))
	before := lockedKiB()
	p := b.get(largePayload)
	if after := lockedKiB(); after == before {
		t.Errorf("%s KiB locked, before and after", after)
	}
	b.put(p)
	b.close()
}

// A request allocates only what go-fuse needs for it, and no buffer.
func TestDeviceAllocations(t *testing.T) {
	s := &scripted{
		read: func(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
			return InPlace(in.Size), fuse.OK
		},
		writev: func(in *fuse.WriteIn, _ [][]byte) (uint32, fuse.Status) { return in.Size, fuse.OK },
	}
	d, _ := pipedDevice(t, s)
	null, err := unix.Open("/dev/null", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(null)
	for name, m := range map[string][]byte{
		"write":      fusetest.Request(opWrite, opUnique, 5, writeBody(make([]byte, 4096))),
		"read":       fusetest.Request(opRead, opUnique, 5, readBody(4096)),
		"large read": fusetest.Request(opRead, opUnique, 5, readBody(MaxRequest)),
	} {
		d.fd = null
		once := func() {
			slot := d.requests.Take()
			copy(slot.Buffer(), m)
			slot = d.requests.Shrink(slot)
			d.handleRequest(slot, slot.Request())
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		count := testing.AllocsPerRun(1000, once)
		runtime.ReadMemStats(&after)
		size := (after.TotalAlloc - before.TotalAlloc) / 1001
		if count > 4 || size > 4096 {
			t.Errorf("%s: %v allocations, %d bytes", name, count, size)
		}
		t.Logf("%s: %v allocations, %d bytes", name, count, size)
	}
}
