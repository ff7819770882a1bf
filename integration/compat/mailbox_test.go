//go:build nightly

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/format/storefmt"
)

// An attach request and its response keep neither this version nor 0.3.0 from its work, and stay.
func TestCommandsIgnoreTheMailbox(t *testing.T) {
	for _, binary := range []string{fixture.BinaryOfCommit(t, release030), fixture.Binary} {
		store := fixture.FSStore(t)
		backedUpSource(t, store)
		p := fixture.NamedPlain(t, store, "v", "c", 1, "")
		p.Daemon.SetBinary(binary)
		p.Mount()
		dir := storefmt.MailboxDir("tierfs", "c")
		p.Must(os.MkdirAll(filepath.Join(store.Root, dir), 0o755))
		for _, name := range []string{"request", "0123456789abcdef-v"} {
			p.Must(os.WriteFile(filepath.Join(store.Root, dir, name), []byte("x"), 0o644))
		}
		p.Check()
		p.Stop()
		copied := fixture.FSStore(t) // the fixture checks the original at the end
		fixture.RunIn(t, store.Root, fmt.Sprintf("cp -a . %q", copied.Root))
		for _, args := range [][]string{{"topics"}, {"restore"}, {"gc", "--yes", "--volume-is-gone", "v", "v"}} {
			_, err := p.Daemon.DoWith(p.Ctx, binary, append(args, "--from", copied.URL())...)
			p.Must(err)
		}
		left, err := copied.Objects("/"+storefmt.MailboxesDir+"/", "")
		p.Must(err)
		if len(left) != 2 {
			t.Errorf("%s has left %v in the mailbox", binary, left)
		}
	}
}
