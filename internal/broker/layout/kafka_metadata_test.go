package layout

import (
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"testing"
)

// A segment's metadata lists the leader epochs that have records in it, or no epochs if they would
// not fit.
func TestKafkaSegmentMetadata(t *testing.T) {
	many := "0\n200\n"
	for i := range 200 {
		many += fmt.Sprintf("%d %d\n", i, 1_000_000+i)
	}
	for name, tc := range map[string]struct {
		metadata, epochs string
		want             map[string]string
	}{
		"no files":        {"", "", map[string]string{}},
		"one epoch":       {"version: 0\ntopic_id: Rk0-y_4KTO2fA", "0\n1\n3 0\n", map[string]string{TopicIDKey: "Rk0-y_4KTO2fA", LeaderEpochKey: "3:0"}},
		"some":            {"", "0\n5\n1 0\n2 90\n4 100\n5 150\n7 1000200\n", map[string]string{LeaderEpochKey: "4:100,5:150"}},
		"from before":     {"", "0\n3\n1 0\n2 90\n5 199\n", map[string]string{LeaderEpochKey: "2:90,5:199"}},
		"too many":        {"", many, map[string]string{}},
		"a torn file":     {"topic_id: \n", "0\n2\n1 0\n", map[string]string{}},
		"another version": {"", "1\n1\n1 0\n", map[string]string{}},
	} {
		read := func(file string) ([]byte, error) {
			content := map[string]string{partitionMetadataFile: tc.metadata, leaderEpochFile: tc.epochs}[file]
			if content == "" {
				return nil, fs.ErrNotExist
			}
			return []byte(content), nil
		}
		if got := kafkaRules.SegmentMetadata(read, 100, 1_000_199); !maps.Equal(got, tc.want) {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
	if files := strings.Join(kafkaRules.PartitionFiles(42), " "); !strings.HasSuffix(files, " 00000000000000000042.snapshot") {
		t.Errorf("a partition needs %s", files)
	}
}
