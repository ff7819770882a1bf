//go:build system

package recovery

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// awaitCleaned waits until the node's log cleaner has compacted partition 0 of a topic up to an
// offset.
func awaitCleaned(f *fixture.Node, topic string, offset int64) {
	f.T.Helper()
	f.Eventually("the log cleaner has compacted "+topic, func() (bool, error) {
		text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
		if err != nil {
			return false, err
		}
		for line := range strings.Lines(string(text)) {
			if at, ok := strings.CutPrefix(strings.TrimSpace(line), topic+" 0 "); ok {
				n, err := strconv.ParseInt(at, 10, 64)
				return n >= offset, err
			}
		}
		return false, nil
	})
}

// wholeLog returns the bytes of all segments of a partition.
func wholeLog(f *fixture.Node, partition string) (log []byte) {
	f.T.Helper()
	paths, err := filepath.Glob(filepath.Join(f.View(), partition, "*.log"))
	f.Must(err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		f.Must(err)
		log = append(log, data...)
	}
	return log
}

func createACLs(f *fixture.Node, adm *kadm.Client, acls *kadm.ACLBuilder) {
	results, err := adm.CreateACLs(f.Ctx, acls.ResourcePatternType(kadm.ACLPatternLiteral))
	f.Must(err)
	for _, r := range results {
		f.Must(r.Err)
	}
}

// topicIDOf is Kafka's id of a partition's topic.
func topicIDOf(f *fixture.Node, partition string) string {
	f.T.Helper()
	text, err := os.ReadFile(filepath.Join(f.View(), partition, "partition.metadata"))
	f.Must(err)
	_, id, _ := strings.Cut(string(text), "topic_id: ")
	return strings.TrimSpace(id)
}
