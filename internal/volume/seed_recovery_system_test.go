//go:build system

package volume

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume/seed"
)

// The completed checkpoint still belongs to the broker's user.
func TestSeededRecoveryPointKeepsOwner(t *testing.T) { bubble(t, testSeededRecoveryPointKeepsOwner) }

func testSeededRecoveryPointKeepsOwner(t *testing.T) {
	p := newOpenedSeedWorld(t, "0\n0\n")
	path := filepath.Join(p.path, seed.RecoveryFile)
	p.do(os.Chown(path, 1001, 1002))
	p.do(os.Chmod(path, 0o640))
	p.startBroker()
	p.wantRecoveryPoints("0\n1\nu 1 END\n")
	var st unix.Stat_t
	p.do(unix.Stat(path, &st))
	if st.Uid != 1001 || st.Gid != 1002 || st.Mode&0o7777 != 0o640 {
		t.Errorf("owner %d:%d, mode %o", st.Uid, st.Gid, st.Mode)
	}
}
