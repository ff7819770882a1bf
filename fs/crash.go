package fs

import (
	"context"
	"encoding/binary"
	"os"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/session"
)

// A request that crashes a daemon is repeated by the next one, and would crash that too. The first crash does not show which request it was: many are
// under way. So after a crash, each goroutine that repeats a request has a label with its number. If the process crashes again, the Go runtime prints
// the labels of the goroutine that did it. The daemon after that answers this request with EIO, and repeats the others.
//
// A request may also make each daemon hang: see hang.go.
//
// A daemon that is killed prints nothing. So no request fails because somebody kills daemons.

// A crashReport is what the Go runtime printed when the last daemon crashed, or was ended because it hung. It is empty if that daemon was killed, or
// ended by itself.
type crashReport string

// crashed reports whether the daemon crashed by itself. After some signals, such as the SIGABRT of a watchdog, the runtime prints the goroutines, too.
func (r crashReport) crashed() bool { return r != "" && !strings.HasPrefix(string(r), "SIG") }

// repeatedLabel is the label of goroutines that repeat a request after a crash. Goroutines that they start inherit it.
const repeatedLabel = "repeated request"

// culprit returns the number of the repeated request that crashed the daemon. It is 0 if none did.
func (r crashReport) culprit() uint64 {
	if !r.crashed() {
		return 0
	}
	_, stacks, _ := strings.Cut(string(r), "\ngoroutine ") // the first goroutine is the one that crashed
	header, _, _ := strings.Cut(stacks, "\n")
	_, value, _ := strings.Cut(header, strconv.Quote(repeatedLabel)+`: "`)
	value, _, _ = strings.Cut(value, `"`)
	unique, _ := strconv.ParseUint(value, 10, 64) // 0 if there is no label
	return unique
}

// labelGoroutine makes a crash of this goroutine name the request.
func labelGoroutine(unique uint64) {
	labels := pprof.Labels(repeatedLabel, strconv.FormatUint(unique, 10))
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), labels))
}

// crashOn ends the process after a panic in a handler. Locks may still be held, and the request may succeed in the next daemon. go-fuse would answer it
// with EIO and go on.
func crashOn(cause any) fuse.Status { panic(cause) }

// refuseCulprit answers the request that ended the last daemon with EIO, if it is among slots, and returns the others. pathOf returns the path of an
// inode.
func (d *device) refuseCulprit(slots []session.RequestSlot, pathOf func(node uint64) string) []session.RequestSlot {
	culprit := d.last.culprit()
	i := slices.IndexFunc(slots, func(s session.RequestSlot) bool { return message(s.Request()).unique() == culprit })
	if i < 0 {
		return slots
	}
	request := message(slots[i].Request())
	d.log.Error("a request crashed or hung two daemons in a row and now fails with EIO; please report the stack traces above", request.describe(pathOf)...)
	d.refuse(request)
	if request.opcode() != opRead {
		d.requests.Free(slots[i])
	} else { // it stays in its slot, for the next daemon
		d.refused[readOf(request)] = true
		binary.NativeEndian.PutUint64(request[uniqueAt:], request.unique()|refusedBit)
	}
	return slices.Delete(slots, i, i+1)
}

// refuse answers a request with EIO.
func (d *device) refuse(request message) { d.reply(request, make([]byte, outHeaderBytes), 0, fuse.EIO) }

// A refusedRead is a range that ended two daemons when it was read. Many readers try again for ever, and each time would cost two daemons. So the same
// READ is refused at once. That ends when a daemon is killed or upgraded: the next one may have better luck.
type refusedRead struct {
	node uint64
	byteRange
}

func readOf(request message) refusedRead { return refusedRead{request.node(), request.byteRange()} }

// refusedBit is set in the number of a READ that stays in its slot because it was refused.
const refusedBit = 1 << 62

// refuses reports whether a new request is to be refused. It is called for each request.
func (d *device) refuses(request message) bool {
	return len(d.refused) > 0 && request.opcode() == opRead && d.refused[readOf(request)]
}

// pathOf returns the path of an inode in the source. It is the inode's number and handle if it has no path.
func (f *fileSystem) pathOf(id uint64) string {
	n := f.inodes.get(id)
	if n == nil {
		return strconv.FormatUint(id, 10)
	}
	l, err := f.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return n.String()
	}
	defer l.release()
	path, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(l.fd))
	if err != nil || path == "/" { // the kernel has not looked its name up since it opened the inode
		return n.String()
	}
	return path
}
