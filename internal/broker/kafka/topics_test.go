package kafka

import (
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/tierfs/tierfs/internal/human"
)

// The output of kafka-topics.sh --describe from Kafka 3 and 4 gives the topic ids, and the
// partitions with only one in-sync replica.
func TestReadTopics(t *testing.T) {
	const described = "Topic: a\tTopicId: AAAAAAAAAAAAAAAAAAAAAA\tPartitionCount: 3\tReplicationFactor: 3\tConfigs: \n" +
		"\tTopic: a\tPartition: 0\tLeader: 1\tReplicas: 1,2,3\tIsr: 1\tElr: 2\tLastKnownElr: \n" +
		"\tTopic: a\tPartition: 1\tLeader: 1\tReplicas: 1,2,3\tIsr: 1,2\n" +
		"\tTopic: a\tPartition: 2\tLeader: none\tReplicas: 1,2\tIsr: 2\n" +
		"Topic: b\tTopicId: BBBBBBBBBBBBBBBBBBBBBA\tPartitionCount: 1\n\tTopic: b\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\n"
	file := filepath.Join(t.TempDir(), "topics")
	if err := os.WriteFile(file, []byte(described), 0o600); err != nil {
		t.Fatal(err)
	}
	ids, only, err := ReadTopics([]string{"@" + file, "c=CCCCCCCCCCCCCCCCCCCCCA"})
	if want := map[string]string{"a": "AAAAAAAAAAAAAAAAAAAAAA", "b": "BBBBBBBBBBBBBBBBBBBBBA", "c": "CCCCCCCCCCCCCCCCCCCCCA"}; err != nil || !maps.Equal(ids, want) {
		t.Errorf("ids: %v, %v", ids, err)
	}
	if want := map[string]string{"a-0": "1", "a-2": "2"}; !maps.Equal(only, want) {
		t.Errorf("only in sync: %v", only)
	}
	for _, value := range []string{"c", "c=short", "=CCCCCCCCCCCCCCCCCCCCCA", "@" + file + "x", "@" + os.DevNull} {
		if _, _, err := ReadTopics([]string{value}); err == nil {
			t.Errorf("%q is accepted", value)
		}
	}
	if _, _, err := ReadTopics([]string{"@" + file, "a=CCCCCCCCCCCCCCCCCCCCCA"}); err == nil {
		t.Error("two ids for one topic are accepted")
	}
}

// describedWithElr is the output of Kafka 4.1 and later while brokers are down.
const describedWithElr = "Topic: a\tTopicId: AAAAAAAAAAAAAAAAAAAA-A\tPartitionCount: 6\tConfigs: min.insync.replicas=1\n" +
	"\tTopic: a\tPartition: 0\tLeader: none\tReplicas: 1,2,3\tIsr: \tElr: 1\tLastKnownElr: 1\n" +
	"\tTopic: a\tPartition: 1\tLeader: none\tReplicas: 1,2,3\tIsr: \tElr: \tLastKnownElr: 12\n" +
	"\tTopic: a\tPartition: 2\tLeader: none\tReplicas: 1,2,3\tIsr: \tElr: 1,2\tLastKnownElr: 1\n" +
	"\tTopic: a\tPartition: 3\tLeader: none\tReplicas: 1\tIsr: \tElr: 1\tLastKnownElr: 1\n" +
	"\tTopic: a\tPartition: 4\tLeader: 3\tReplicas: 2,3\tIsr: 3\tAdding Replicas: 2\tRemoving Replicas: \tElr: N/A\tLastKnownElr: N/A\n" +
	"\tTopic: a\tPartition: 5\tLeader: 1\tReplicas: 1,2\tIsr: 1,2\tElr: \tLastKnownElr: \n"

func TestReadTopicsAsSaved(t *testing.T) {
	wide := func(order binary.AppendByteOrder, text string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	windows := "\uFEFF" + strings.ReplaceAll(describedWithElr, "\n", "\r\n")
	for name, content := range map[string]string{
		"plain":           describedWithElr,
		"BOM and CRLF":    windows,
		"UTF-16LE":        wide(binary.LittleEndian, windows),
		"UTF-16BE":        wide(binary.BigEndian, windows),
		"from a terminal": "$ kafka-topics.sh --describe\n" + strings.ReplaceAll(describedWithElr, "\t", "  ") + "$ \n",
		"no-break spaces": strings.ReplaceAll(describedWithElr, " ", "\u00a0"),
	} {
		file := filepath.Join(t.TempDir(), "topics")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		ids, only, err := ReadTopics([]string{"@" + file})
		if err != nil || !maps.Equal(ids, map[string]string{"a": "AAAAAAAAAAAAAAAAAAAA-A"}) ||
			!maps.Equal(only, map[string]string{"a-0": "1", "a-1": "12", "a-4": "3"}) {
			t.Errorf("%s: ids %v, only in sync %v, %v", name, ids, only, err)
		}
	}
}

func FuzzDescribedTopics(f *testing.F) {
	f.Add([]byte(describedWithElr))
	f.Add([]byte("\xff\xfeT\x00o"))
	f.Fuzz(func(t *testing.T, content []byte) {
		for _, entry := range describedEntries(plainSpaces(human.Decode(content))) {
			if node := soleReplica(entry); strings.ContainsAny(node, ", ") {
				t.Errorf("%q is not one node", node)
			}
		}
	})
}
