package daemon

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

// The readme in an unmounted backing directory names the brokers, and the lines in their logs that
// mean that tierfs is not mounted.
func TestReadme(t *testing.T) {
	c := config.Default()
	c.Mount.Source, c.Mount.Mountpoint = "/data", "/data"
	text := (&backingDir{cfg: c, location: "s3://bucket"}).readme()
	for _, want := range []string{
		"\nWithout the mount, Kafka and Iggy treat the old segments as lost and drop them from the log.\n",
		"\n\n    AccessDeniedException: /data/meta.properties\n    Found directory ... is not in the form of topic-partition\n    Cannot remove runtime directory, Path: /data/runtime\n\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}
