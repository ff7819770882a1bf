//go:build system

package tiering

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// decodeByManual runs the commands with which the manual reads a segment's object without tierfs.
// They must write the segment's bytes to segment.log.
func decodeByManual(e *fixture.Encoded, name string, c fixture.Encoding) {
	e.T.Helper()
	const page = "read-bucket.md"
	encrypted := true
	if c.Identity == "" || c.DecryptOnly {
		if !c.Compress { // StoredAs compares a plain object
			return
		}
		encrypted = false
	}
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	e.Must(err)
	var script string
	for _, block := range strings.Split(string(text), "```sh\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		if strings.Contains(block, "segment.log") && strings.Contains(block, "age -d") == encrypted {
			script = block
		}
	}
	if script == "" {
		e.T.Fatalf("%s has no commands that write segment.log", page)
	}
	dir, keys := e.T.TempDir(), filepath.Join(e.Store.Root, "tierfs", "_keys")
	fixture.RunIn(e.T, dir, fmt.Sprintf("IDENTITY=%q KEYS=%q OBJECT=%q\n%s", c.Identity, keys, e.ObjectFile(name), script))
	if got, err := os.ReadFile(filepath.Join(dir, "segment.log")); err != nil || !bytes.Equal(got, e.Logs[name]) {
		e.T.Errorf("the commands of %s give %d bytes for the %d of %s, with the settings %+v: %v", page, len(got), len(e.Logs[name]), name, c, err)
	}
}
