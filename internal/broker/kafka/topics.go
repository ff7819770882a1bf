package kafka

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

// kafka-topics.sh --describe prints a line for each topic and one for each partition. Each line is a
// series of fields such as "Isr: 1,2", whose values may be empty.
var describedField = regexp.MustCompile(`\b((?:Adding |Removing )?[A-Z][A-Za-z]*):`)

// ReadTopics parses the values of --topic-id. It returns the topic ids by topic name and, by
// partition name, the node that is the only in-sync replica of a partition that has other replicas.
func ReadTopics(values []string) (ids, onlyInSync map[string]string, err error) {
	t := topicList{ids: map[string]string{}, onlyInSync: map[string]string{}}
	for _, value := range values {
		if file, ok := strings.CutPrefix(value, "@"); ok {
			err = t.addFile(file)
		} else {
			topic, id, _ := strings.Cut(value, "=")
			err = t.addID(topic, id)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("--topic-id %q: %w", value, err)
		}
	}
	return t.ids, t.onlyInSync, nil
}

// NamedTopics returns the topics that the values of --topic-id name themselves, and not in a file.
func NamedTopics(values []string) (topics []string) {
	for _, value := range values {
		if !strings.HasPrefix(value, "@") {
			topic, _, _ := strings.Cut(value, "=")
			topics = append(topics, topic)
		}
	}
	return topics
}

type topicList struct{ ids, onlyInSync map[string]string }

func (t topicList) addID(topic, id string) error {
	if _, ok := ParseID(id); topic == "" || !ok {
		return fmt.Errorf("topic %q has the id %q: use TOPIC=ID, with the id as kafka-topics.sh --describe prints it", topic, id)
	}
	if other, ok := t.ids[topic]; ok && other != id {
		return fmt.Errorf("topic %s has two ids, %s and %s: give only the current one", topic, other, id)
	}
	t.ids[topic] = id
	return nil
}

// addFile reads the saved output of kafka-topics.sh --describe.
func (t topicList) addFile(name string) error {
	content, err := human.ReadFile(name, human.MaxPlan)
	if err != nil {
		return err
	}
	found := false
	for _, entry := range describedEntries(plainSpaces(content)) {
		if id, ok := entry["TopicId"]; ok {
			found = true
			if err := t.addID(entry["Topic"], id); err != nil {
				return err
			}
		}
		if node := soleReplica(entry); node != "" {
			t.onlyInSync[entry["Topic"]+"-"+entry["Partition"]] = node
		}
	}
	if !found {
		return fmt.Errorf("%s has no line such as \"Topic: orders TopicId: …\"", name)
	}
	return nil
}

// describedEntries returns the fields of each topic and partition. An entry begins with its Topic
// field, so line ends and the width of white space do not matter.
func describedEntries(text string) (entries []map[string]string) {
	names := describedField.FindAllStringSubmatchIndex(text, -1)
	for i, at := range names {
		name := text[at[2]:at[3]]
		end := len(text)
		if i+1 < len(names) {
			end = names[i+1][0]
		}
		if name == "Topic" {
			entries = append(entries, map[string]string{})
		}
		if len(entries) == 0 {
			continue
		}
		value, _, _ := strings.Cut(strings.TrimSpace(text[at[1]:end]), " ")
		entries[len(entries)-1][name] = value
	}
	return entries
}

// soleReplica returns the one node that has all committed records of a partition with several
// replicas, or "". Since Kafka 4.1 the last in-sync replica leaves Isr when it fails. It is then in
// Elr (the eligible leader replicas), or only in LastKnownElr after an unclean restart.
func soleReplica(partition map[string]string) string {
	if !strings.Contains(partition["Replicas"], ",") {
		return ""
	}
	for _, field := range []string{"Isr", "Elr", "LastKnownElr"} {
		nodes := partition[field]
		if nodes == "" || nodes[0] < '0' || nodes[0] > '9' { // empty, or N/A
			continue
		}
		if strings.Contains(nodes, ",") {
			return ""
		}
		return nodes
	}
	return ""
}

// plainSpaces replaces all white space, such as the no-break spaces of a web page, with spaces.
func plainSpaces(s string) string { return strings.Join(strings.Fields(s), " ") }
