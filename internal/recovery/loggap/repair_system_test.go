//go:build system

package loggap

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestBrokerOwnsSetAsideDirectories(t *testing.T) {
	d := newLogDir(t, "t-0")
	d.lose()
	d.must(os.Chown(filepath.Join(d.path, "t-0"), 1234, 5678))
	d.repairs(d.files(), "170-199", 200)
	for _, name := range []string{"t-0/tierfs-gaps", "t-0/tierfs-gaps/170-199"} {
		var st unix.Stat_t
		d.must(unix.Fstatat(d.root, name, &st, 0))
		if st.Uid != 1234 || st.Gid != 5678 || st.Mode&0o777 != 0o750 {
			t.Errorf("%s: owner %d:%d, mode %o", name, st.Uid, st.Gid, st.Mode)
		}
	}
}
