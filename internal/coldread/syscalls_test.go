package coldread

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

func preadLine(size, off int64) string {
	return fmt.Sprintf("%d %#x 0xffff800000000000 %#x %#x 0x0 0x0 0x7ffd3144a388 0x7f82f3cfe2ad\n", unix.SYS_PREAD64, segmentFD, size, off)
}

func TestParseCall(t *testing.T) {
	for line, want := range map[string]call{
		"":                          {},
		"running\n":                 {},
		"-1 0x7ffd31 0x7f82f3\n":    {},
		preadLine(17, 5<<30):        {lookupCall, segmentFD, 5 << 30, 17},
		preadLine(61, 0):            {lookupCall, segmentFD, 0, 61},
		preadLine(1<<20, 1):         {lookupCall, segmentFD, 1, 1 << 20},
		preadLine(tlsRead, 1):       {sendCall, segmentFD, 1, tlsRead},
		preadLine(60, 1):            {shortCall, segmentFD, 1, 60},
		"1000 0x1 0x2 0x3 0x4 0x5 ": {kind: otherCall, fd: 1},
		fmt.Sprint(unix.SYS_FUTEX, " 0x1 0x2 0x3 0x4"):       {kind: parkedCall, fd: 1},
		fmt.Sprint(unix.SYS_EPOLL_PWAIT, " 0x1 0x2 0x3 0x4"): {kind: pollCall, fd: 1},
	} {
		if got := parseCall(line); got != want {
			t.Errorf("%q: got %+v, want %+v", line, got, want)
		}
	}
}

func FuzzParseCall(f *testing.F) {
	f.Add(preadLine(17, 4096))
	f.Add("running")
	f.Fuzz(func(t *testing.T, line string) {
		if c := parseCall(line); c.kind <= otherCall && (c.off != 0 || c.size != 0) {
			t.Errorf("%q reads no file, but is %+v", line, c)
		}
	})
}
