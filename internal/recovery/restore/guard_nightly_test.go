//go:build nightly

package restore

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
)

// After a kill at any step, Iggy cannot remove its runtime directory, and so does not start. The
// next run restores everything for the server's user. If the server has started all the same, as
// without CAP_LINUX_IMMUTABLE, the next run refuses.
func TestIggyStartedDuringRestore(t *testing.T) {
	for name, older := range map[string]bool{"empty": false, "older": true} {
		_, o, _ := iggyScenario(t, older)
		var points []string
		o.Step = func(name string) {
			if strings.HasSuffix(name, ":done") {
				points = append(points, name)
			}
		}
		mustRun(t, o)
		points = points[:slices.Index(points, "finish:identity:done")]
		for i, point := range points {
			t.Run(name+"/"+point, func(t *testing.T) {
				n, o, dir := iggyScenario(t, older)
				crashAt(t, o, point)
				if _, err := os.Stat(filepath.Join(dir, "runtime")); err != nil || os.RemoveAll(filepath.Join(dir, "runtime")) == nil {
					t.Error("the server would start")
				}
				mustRun(t, o)
				n.wantAll(t, dir)
				wantOwner(t, dir, "streams", "metadata", "runtime")
			})
			if i < slices.Index(points, "begin:refuse:done") {
				continue
			}
			t.Run(name+"/"+point+"/started", func(t *testing.T) {
				_, o, dir := iggyScenario(t, older)
				crashAt(t, o, point)
				check(t, inDir(o.Root, "runtime", backing.RemoveWipeGuard))
				wantRefused(t, o, dir)
			})
		}
	}
}
