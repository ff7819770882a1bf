//go:build system

package unknownfiles

import (
	"testing"

	"github.com/tierfs/tierfs/layout"
)

func TestSecretsAreOnlyNamed(t *testing.T) {
	d := newDirectory(t, layout.Iggy)
	d.write(".", ".aws/credentials certs/server.PEM identity", "secret")
	d.must(d.root.Chown(1234, 1234))
	d.want(map[string]string{
		".:.aws": "may contain secrets", ".:certs/server.PEM": "may contain secrets", ".:identity": "only root may read it",
	})
}
