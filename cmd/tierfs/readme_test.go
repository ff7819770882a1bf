package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/storeconn"
)

// What an operator finds in the source while nothing is mounted names the brokers, and the lines of their logs that mean the same.
func TestReadme(t *testing.T) {
	c := config.Default()
	c.Mount.Source, c.Mount.Mountpoint = "/data", "/data"
	text := (&daemon{cfg: c, access: &storeconn.Conn{Location: "s3://bucket"}}).readme()
	for _, want := range []string{
		"\nWithout the mount, Kafka and Iggy treat the old segments as lost and drop them from the log.\n",
		"\n\n    AccessDeniedException: /data/meta.properties\n    Found directory ... is not in the form of topic-partition\n    Error: Iggy(CannotRemoveRuntimeDirectory(\"/data/runtime\"))\n\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}
