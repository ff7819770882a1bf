package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Reassignment lists partitions with the brokers that are to have them.
type Reassignment []assignment

type assignment struct {
	name     string   // of the partition's directory
	replicas []string // node ids
	logDirs  []string // for each replica a path, or "any"
}

// entry is an element of "partitions". The numbers stay raw, so that an error can quote them.
type entry struct {
	Topic     json.RawMessage
	Partition json.RawMessage
	Replicas  []json.RawMessage
	LogDirs   []string `json:"log_dirs"`
}

// proposed precedes the plan in the output of kafka-reassign-partitions.sh --generate.
const proposed = "Proposed partition reassignment configuration"

const example = `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2]}]}`

// ParseReassignment reads a plan, or the whole output of kafka-reassign-partitions.sh --generate.
func ParseReassignment(text string) (Reassignment, error) {
	if _, plan, ok := strings.Cut(text, proposed); ok {
		text = plan
	}
	var document struct{ Partitions []entry }
	decoder := json.NewDecoder(strings.NewReader(text))
	if err := decoder.Decode(&document); err != nil {
		return nil, fmt.Errorf("not a plan for kafka-reassign-partitions.sh, such as %s: %w", example, err)
	}
	if strings.Contains(text[decoder.InputOffset():], `"partitions"`) {
		return nil, errors.New("the file has two plans: keep only the proposed one")
	}
	if len(document.Partitions) == 0 {
		return nil, errors.New("the plan has no partitions")
	}
	var plan Reassignment
	seen := map[string]bool{}
	for i, e := range document.Partitions {
		a, err := e.validate()
		if err == nil && seen[a.name] {
			err = fmt.Errorf("%s is listed twice: keep one entry", a.name)
		}
		if err != nil {
			return nil, fmt.Errorf(`entry %d of "partitions": %w`, i+1, err)
		}
		seen[a.name] = true
		plan = append(plan, a)
	}
	return plan, nil
}

func (e entry) validate() (assignment, error) {
	number, ok := wholeNumber(e.Partition)
	if !ok {
		return assignment{}, fieldError(`"partition"`, e.Partition, "a whole number, such as 0")
	}
	var topic string
	err := json.Unmarshal(e.Topic, &topic)
	a := assignment{name: topic + "-" + number, logDirs: e.LogDirs}
	if err != nil || !ValidTopic(topic) {
		return a, fieldError(`"topic"`, e.Topic, `a name of letters, digits, ".", "_" and "-", in quotes`)
	}
	if len(e.Replicas) == 0 {
		return a, fmt.Errorf(`%s has no "replicas": write a list of broker ids, such as [1,2]`, a.name)
	}
	for _, raw := range e.Replicas {
		id, ok := wholeNumber(raw)
		if !ok {
			return a, fieldError("a replica of "+a.name, raw, "a broker id as a whole number, such as 1")
		}
		a.replicas = append(a.replicas, id)
	}
	for _, dir := range e.LogDirs {
		if dir != "any" && !filepath.IsAbs(dir) {
			return a, fmt.Errorf(`"log_dirs" of %s has %q: write "any" or an absolute path`, a.name, dir)
		}
	}
	return a, nil
}

// wholeNumber returns the canonical digits of an int32 that is not negative, with or without quotes.
func wholeNumber(raw json.RawMessage) (string, bool) {
	n, err := strconv.ParseUint(strings.Trim(string(raw), `"`), 10, 31)
	return strconv.FormatUint(n, 10), err == nil
}

func fieldError(field string, raw json.RawMessage, want string) error {
	if raw == nil {
		return fmt.Errorf("%s is missing: write %s", field, want)
	}
	return fmt.Errorf("%s is %.60s: write %s", field, strings.Join(strings.Fields(string(raw)), " "), want)
}

// ForNode returns the partitions of which a node gets a replica, by the names of their directories.
// Each value is the log directory that the plan names for the replica, or "".
func (p Reassignment) ForNode(node string) map[string]string {
	out := map[string]string{}
	for _, a := range p {
		i := slices.Index(a.replicas, node)
		if i < 0 {
			continue
		}
		out[a.name] = ""
		if i < len(a.logDirs) && a.logDirs[i] != "any" {
			out[a.name] = filepath.Clean(a.logDirs[i])
		}
	}
	return out
}
