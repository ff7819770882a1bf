//go:build system

package manifest

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

func TestSecretsAreOnlyNamed(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	d.write(".", ".aws/credentials certs/server.PEM identity", "secret")
	d.must(d.root.Chown(1234, 1234))
	d.want(map[string]string{
		".:.aws": "may contain secrets", ".:certs/server.PEM": "may contain secrets", ".:identity": "the directory's owner may not read it",
	})
}

func TestPrivateDirectoryIsOnlyNamed(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	d.write(".", "private/file", "secret")
	d.must(os.Chmod(d.root.Name()+"/private/file", 0o644))
	d.must(os.Chmod(d.root.Name()+"/private", 0o700))
	d.must(d.root.Chown(1234, 1234))
	d.want(map[string]string{".:private/*": "the directory's owner may not read it"})
}
