package daemon

import (
	"errors"
	"strings"
	"testing"
)

// On a kernel that accepts no limit in bytes, the write-back cache is used only if the kernel's own
// limit is known and fits both the disk and the memory. A takeover always keeps the write-back
// cache.
func TestCapWithoutMaxBytes(t *testing.T) {
	const share = 64 << 20
	unknown := errors.New("unreadable")
	for name, c := range map[string]struct {
		own, memory int64
		err         error
		takeover    bool
		most        int64
		why         string
	}{
		"small":                {own: 1 << 20, most: 1 << 20},
		"just fits the disk":   {own: share, most: share},
		"too much for it":      {own: share + 1, why: "may keep 64 MiB of dirty pages, which is too much to reserve on this disk"},
		"just fits the memory": {own: 32 << 20, memory: 256 << 20, most: 32 << 20},
		"too much for that":    {own: 32<<20 + 1, memory: 256 << 20, why: "may keep 32 MiB of dirty pages, which is too much for a memory limit of 256 MiB"},
		"unknown":              {err: unknown, why: "unknown: unreadable"},
		"takeover, too much":   {own: 2 * share, memory: share, takeover: true, most: 2 * share},
		"takeover, unknown":    {err: unknown, takeover: true, most: minDirtyCap},
	} {
		most, why := capWithoutMaxBytes(c.own, c.err, share, c.memory, c.takeover)
		if most != c.most || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: %d, %q; want %d, %q", name, most, why, c.most, c.why)
		}
	}
}
