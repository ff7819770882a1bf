package mountinfo

import (
	"strings"
	"testing"
)

// TestRemainingCopy checks that the propagation settings determine which copies of a mount the kernel
// unmounts with it.
func TestRemainingCopy(t *testing.T) {
	const (
		own    = "1 0 8:1 / / rw shared:5 - ext4 a rw\n9 1 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		shared = "21 0 8:1 / / rw shared:5 - ext4 a rw\n29 21 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		slave  = "31 0 8:1 / / rw shared:6 master:5 - ext4 a rw\n39 31 0:7 / /srv/data rw master:8 - fuse.tierfs v rw\n"
		second = "41 0 8:1 / / rw master:6 - ext4 a rw\n49 41 0:7 / /srv/data rw - fuse.tierfs v rw\n"
		narrow = "51 0 8:1 /srv /mnt rw master:5 - ext4 a rw\n59 51 0:7 / /mnt/data rw - fuse.tierfs v rw\n"
	)
	for what, tc := range map[string]struct {
		others []string
		want   string
	}{
		"alone":                       {nil, ""},
		"other mounts":                {[]string{"61 0 8:1 / / rw - ext4 a rw\n"}, ""},
		"passed on":                   {[]string{shared, slave, second, narrow}, ""},
		"private":                     {[]string{shared, strings.ReplaceAll(slave, " master:5", "")}, "/srv/data"},
		"a slave of an unknown mount": {[]string{second}, "/srv/data"},
		"bound elsewhere":             {[]string{shared + "70 21 0:7 / /copy rw - fuse.tierfs v rw\n"}, "/copy"},
		"above is not to be seen":     {[]string{"80 79 0:7 / / rw - fuse.tierfs v rw\n"}, "/"},
	} {
		var all []namespace
		for i, text := range append([]string{own}, tc.others...) {
			mounts, err := Parse(strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, namespace{i, mounts})
		}
		m := all[0].mounts[1]
		c, found := remainingCopy(all, m)
		if found != (tc.want != "") || c.Point != tc.want {
			t.Errorf("%s: %v, %v; want %q", what, c, found, tc.want)
		}
		if found && c.PID != len(all)-1 {
			t.Errorf("%s: seen by %d", what, c.PID)
		}
	}
}
