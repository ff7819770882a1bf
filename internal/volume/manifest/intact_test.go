package manifest

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
)

// FuzzParseVersion checks that the intact part of any content is itself intact, because it is stored in
// manifests and parsed again by the next mount.
func FuzzParseVersion(f *testing.F) {
	f.Add(kafka.FormatTopicFile("AAAAAAAAAAAAAAAAAAAAAQappended"))
	f.Add([]byte("0\n2\n0 0\n3 100\n"))
	f.Add([]byte("#\n#comment\ncluster.id=c\nnode.id=1\n\x00\x00"))

	f.Fuzz(func(t *testing.T, content []byte) {
		for _, name := range []string{bucket.TopicFile, bucket.LeaderEpochFile, bucket.MetaFile} {
			v := parseVersion(name, content)
			if v == nil {
				continue
			}
			again := parseVersion(name, v.content)
			if again == nil || !bytes.Equal(again.content, v.content) || !v.admits(again) {
				t.Errorf("%s: %+v became %+v", name, v, again)
			}
		}
	})
}

// TestIdentityInOtherSpellings has the forms in which an editor or a script may save meta.properties.
func TestIdentityInOtherSpellings(t *testing.T) {
	for _, content := range []string{
		"cluster.id=c\nnode.id=1\n",
		"cluster.id=c\r\nnode.id=1\r\n",
		"#caf\xe9\n\ncluster.id=c\nnode.id=1",
		"#cluster.id=old\ncluster.id=c\nbroker.id=1\n",
		"\ufeff#\r\ncluster.id = c \r\n! cluster.id=old\r\nnode.id: 1\r\n",
		"cluster.id c\n# node.id=2\nnode.id=\\\n  1\n",
	} {
		v := parseVersion(bucket.MetaFile, []byte(content))
		if v == nil || v.id != "c 1" || string(v.content) != content {
			t.Errorf("%q: %+v", content, v)
		}
	}
}
