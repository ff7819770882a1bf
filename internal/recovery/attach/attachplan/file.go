package attachplan

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

const (
	// Version is the format version of plans and confirmations.
	Version = 1
	// ShareGroupVersion is the version of a plan that has a share group. Version 0.9.0 ignores unknown
	// fields of a plan in the store, and would take such a group for a consumer group.
	ShareGroupVersion = 2
	// MaxShift is the highest value of [Plan.Shift].
	MaxShift = uint16(kafka.MaxShift)
)

var (
	// ErrInvalid reports a plan or a confirmation that is damaged or inconsistent.
	ErrInvalid = errors.New("not a valid attach plan")
	// ErrNewer reports a plan or a confirmation in an unknown format version.
	ErrNewer = errors.New("written by a later version of tierfs; use the same version for all steps of an attach")
)

var (
	validID    = regexp.MustCompile(`^[0-9a-f]{16}$`)
	validTopic = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)
)

// NewID returns a random plan id, which consists of 16 hexadecimal digits.
func NewID() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// ValidID reports whether id has the form of a plan id.
func ValidID(id string) bool { return validID.MatchString(id) }

// ValidTopic reports whether Kafka accepts a topic name.
func ValidTopic(name string) bool { return validTopic.MatchString(name) && name != "." && name != ".." }

// Marshal returns the content of the plan's file.
func (p *Plan) Marshal() ([]byte, error) {
	b, err := json.MarshalIndent(p, "", "  ")
	return append(b, '\n'), err
}

// Parse is the inverse of [Plan.Marshal]. It fails with [ErrInvalid] or [ErrNewer]. Operators may
// edit a plan, so an unknown field is an error.
func Parse(b []byte) (*Plan, error) {
	if len(bytes.TrimSpace(b)) == 0 { // a shell's redirection leaves such a file if --generate fails
		return nil, fmt.Errorf("%w: the file is empty; generate the plan again", ErrInvalid)
	}
	var head struct{ Version int }
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, decodeError(b, err)
	}
	if head.Version > ShareGroupVersion {
		return nil, ErrNewer
	}
	var p Plan
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return nil, decodeError(b, err)
	}
	p.migrateNotes()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return &p, nil
}

// decodeError describes an error of the JSON decoder by its line and, if possible, its fix.
func decodeError(b []byte, err error) error {
	line := func(offset int64) int { return 1 + bytes.Count(b[:min(max(offset, 0), int64(len(b)))], []byte("\n")) }
	var syntax *json.SyntaxError
	var mismatch *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("%w: line %d: %w", ErrInvalid, line(syntax.Offset-1), err)
	case errors.As(err, &mismatch):
		want := "a whole number in its range, without quotes"
		switch mismatch.Type.Kind() {
		case reflect.String:
			want = `a string; put the value in quotes, as in "-1"`
		case reflect.Bool:
			want = "true or false"
		case reflect.Slice:
			want = "a list in [ ]"
		case reflect.Map, reflect.Struct:
			want = "an object in { }"
		}
		return fmt.Errorf("%w: line %d: the value must be %s", ErrInvalid, line(mismatch.Offset), want)
	}
	return fmt.Errorf("%w: %w", ErrInvalid, err)
}

// Validate fails with [ErrInvalid] if the plan is inconsistent.
func (p *Plan) Validate() error {
	if err := p.validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

func (p *Plan) validate() error {
	switch {
	case p.Version < Version || p.Version > ShareGroupVersion || !ValidID(p.ID):
		return errors.New("it has no version or no id; `tierfs attach --generate` writes a plan")
	case p.Shift == 0 || p.Shift > MaxShift:
		return fmt.Errorf("shift must be from 1 to %d", MaxShift)
	case p.Source.Store == "" || p.Target.Cluster == "":
		return errors.New("it names no source store or no target cluster")
	case len(p.Topics) == 0:
		return errors.New("it has no topics")
	}
	topics := map[string]*Topic{}
	for i := range p.Topics {
		t := &p.Topics[i]
		if topics[t.Name] != nil {
			return fmt.Errorf("topic %s occurs twice", t.Name)
		}
		err := t.validate()
		if err == nil && !p.AcceptRetention {
			err = t.checkRetention(p.Created)
		}
		if err != nil {
			return fmt.Errorf("topic %q: %w", t.Name, err)
		}
		topics[t.Name] = t
	}
	for _, node := range p.Nodes() {
		if brokers := p.Target.Brokers; len(brokers) > 0 && !slices.Contains(brokers, node) {
			return fmt.Errorf("replicas names broker %d, but the target cluster had only the brokers %v; choose among them, or generate a new plan", node, brokers)
		}
	}
	for _, g := range p.Groups {
		if g.Share && p.Version < ShareGroupVersion {
			return fmt.Errorf("the share group %q needs version %d", g.Name, ShareGroupVersion)
		}
		for _, o := range g.Offsets {
			t := topics[o.Topic]
			if t == nil || o.Partition < 0 || int(o.Partition) >= len(t.Partitions) {
				return fmt.Errorf("group %q has an offset for %s-%d, which is not in the plan", g.Name, o.Topic, o.Partition)
			}
			if part := &t.Partitions[o.Partition]; o.Offset < part.Start || o.Offset > part.AttachedEnd() {
				return fmt.Errorf("group %q: offset %d is outside the log of %s", g.Name, o.Offset, t.Dir(o.Partition))
			}
		}
	}
	return nil
}

func (t *Topic) validate() error {
	switch {
	case !ValidTopic(t.Name) || !ValidTopic(t.SourceName):
		return errors.New("name and source_name must be valid topic names")
	case t.SourceID == "" || len(t.Partitions) == 0:
		return errors.New("it has no source_id or no partitions")
	}
	for i, p := range t.Partitions {
		nodes := slices.Compact(slices.Sorted(slices.Values(p.Replicas)))
		switch {
		case int(p.Number) != i:
			return fmt.Errorf("partition %d is missing or out of order", i)
		case len(nodes) == 0 || len(nodes) != len(p.Replicas) || nodes[0] < 0:
			return fmt.Errorf("partition %d: replicas must be distinct node ids", i)
		case len(nodes) != len(t.Partitions[0].Replicas):
			return fmt.Errorf("partition %d: all partitions must have the same number of replicas", i)
		case p.Start < 0 || p.End < p.Start || p.AttachedEnd() < p.End:
			return fmt.Errorf("partition %d: start %d and end %d are not a range of offsets", i, p.Start, p.End)
		}
	}
	return nil
}

// Digest identifies everything in the plan that determines the content of the directories. It
// does not cover the replicas, settings, group offsets and ACLs.
func (p *Plan) Digest() string {
	h := sha256.New()
	fmt.Fprintln(h, p.ID, p.Created.UnixMilli(), p.Source.Cluster, p.Target.Cluster, p.Shift)
	for _, e := range p.Entries() {
		part := e.Partition
		fmt.Fprintln(h, e.Dir(), e.SourceDir(), e.Topic.SourceID, part.Start, part.End, part.Compaction, part.Absent, part.Aborts)
		for _, t := range part.Commits {
			fmt.Fprintln(h, "commit", t)
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}
