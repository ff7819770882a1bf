//go:build system

package mount

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/marker"
)

// ownDamage is damage that was injected into tierfs' state directory.
type ownDamage struct {
	path   string
	check  bool // a check finds it
	logged bool // the daemon logs it
}

// damageState injects damage into tierfs' state directory and into the cache, where any file may be
// corrupt.
func damageState(p *fixture.Plain) []ownDamage {
	p.T.Helper()
	rec, err := marker.Parse(p.Read("registry-0" + remote))
	p.Must(err)
	own := []ownDamage{
		{path: ".tierfs/partitions/" + rec.Incarnation.String(), check: true, logged: true},
		{path: ".tierfs/partitions/stranger", check: true, logged: true},
		{path: ".tierfs/partitions/" + marker.NewIncarnation().String(), check: true, logged: true},
		{path: ".tierfs/intents/stranger", check: true, logged: true},
		{path: ".tierfs/tombstones/stranger", check: true, logged: true},
	}
	for _, o := range own {
		p.Write(o.path, []byte("{ damaged"))
	}
	upload := "/" + strings.Repeat("a", 32) + "-00000000000000000000-" + strings.Repeat("b", 16)
	for _, dir := range []string{".tierfs/intents", ".tierfs/tombstones"} {
		p.Must(os.Mkdir(p.Path(dir+upload), 0o700))
		own = append(own, ownDamage{path: dir + upload, check: true})
	}
	p.Must(filepath.WalkDir(p.Path(".tierfs/cache")+"/.", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var b []byte
			if b, err = os.ReadFile(path); err == nil {
				for i := range b {
					b[i] ^= 0x55
				}
				err = os.WriteFile(path, b, 0o600)
			}
		}
		return err
	}))
	return own
}

// checkStateReported checks that the damage in tierfs' state directory is reported and left
// untouched.
func checkStateReported(t *testing.T, p *fixture.Plain, own []ownDamage, found, online []string) {
	text := strings.Split(p.Daemon.Log().Text(), "\n")
	for _, o := range own {
		if o.check && !fixture.HasLine(found, []string{o.path}) {
			t.Errorf("a check does not find %s", o.path)
		}
		if o.logged && (!fixture.HasLine(online, []string{o.path}) || !fixture.HasLine(text, []string{o.path})) {
			t.Errorf("tierfs does not name %s", o.path)
		}
	}
	if _, err := p.ReadCold("registry-0" + log); err == nil {
		t.Error("a segment of a partition that nothing explains gives bytes")
	}
	p.VerifySegment("registry-0" + fixture.BaseName(p.BaseOffsets[len(p.BaseOffsets)-1]) + ".log")
}
