package schemas

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/base/human"
)

// DefaultTopic is the topic in which Confluent's registry and Karapace keep their state.
const DefaultTopic = "_schemas"

// Topic is the [Source] that replays a registry's topic.
//
// A record whose key has the type SCHEMA defines a version of a subject. A soft deletion rewrites that
// record or adds a DELETE_SUBJECT record, and leaves the id usable. A permanent deletion is a
// tombstone. The registry then forgets the schema, but Topic keeps it, because records that were
// written with it may still be in the store.
type Topic struct {
	name        string
	contextName string

	ids       map[schemaID][]*definition // of all contexts
	versions  map[subjectVersion][]*definition
	count     int
	malformed int64
}

type subjectVersion struct {
	subject string
	version int
}

// NewTopic returns an empty source. contextName is the context of all ids. If it is empty, the subject
// of each field decides.
func NewTopic(name, contextName string) *Topic {
	return &Topic{name: name, contextName: contextName, ids: map[schemaID][]*definition{}, versions: map[subjectVersion][]*definition{}}
}

// Add applies the next record of the topic. Like the registries, it skips a malformed record.
func (t *Topic) Add(timestamp int64, key, value []byte) {
	var k struct {
		KeyType string `json:"keytype"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
	if json.Unmarshal(key, &k) != nil || k.KeyType == "" {
		t.malformed++
		return
	}
	if k.KeyType != "SCHEMA" {
		return
	}
	at := subjectVersion{joinSubject(splitSubject(k.Subject)), k.Version}
	history := t.versions[at]
	if len(value) == 0 {
		for _, def := range history {
			def.removedAt = min(def.removedAt, timestamp)
		}
		return
	}
	def := &definition{position: t.count, removedAt: math.MaxInt64}
	if json.Unmarshal(value, def) != nil || def.Schema == "" {
		t.malformed++
		return
	}
	def.Subject = at.subject
	if slices.ContainsFunc(history, func(old *definition) bool {
		return old.removedAt == math.MaxInt64 && old.ID == def.ID && old.equal(def)
	}) {
		return
	}
	t.count++
	t.versions[at] = append(history, def)
	for _, id := range []schemaID{{number: def.ID}, {guid: def.guid(), isGUID: true}} {
		t.ids[id] = append(t.ids[id], def)
	}
}

func (d *definition) equal(other *definition) bool {
	return d.SchemaType == other.SchemaType && d.Schema == other.Schema && slices.Equal(d.References, other.References)
}

// guid returns the hash by which Confluent's registry identifies a schema. Without a stored hash, the
// result does not match for a schema with metadata or rules, which the registry also hashes.
func (d *definition) guid() [md5.Size]byte {
	if len(d.MD5) == md5.Size {
		return [md5.Size]byte(d.MD5)
	}
	hashed := []byte(d.Schema)
	for _, ref := range d.References {
		hashed = append(hashed, ref.Name+ref.Subject...)
		hashed = binary.BigEndian.AppendUint32(hashed, uint32(ref.Version))
	}
	return md5.Sum(hashed)
}

func (t *Topic) byID(_ context.Context, id schemaID, subject string) ([]*definition, error) {
	all := t.ids[id]
	if len(all) == 0 {
		return nil, t.notFound()
	}
	chosen, err := t.chooseContext(all, id, subject)
	if err != nil {
		return nil, err
	}
	var distinct []*definition
	for _, def := range all {
		if contextName, _ := splitSubject(def.Subject); contextName != chosen {
			continue
		}
		i := slices.IndexFunc(distinct, def.equal)
		if i < 0 {
			distinct = append(distinct, def)
		} else if def.removedAt > distinct[i].removedAt {
			distinct[i] = def
		}
	}
	return distinct, nil
}

// chooseContext follows Confluent's registry, which prefers a context that has the id under the
// subject, and otherwise takes the default one. Where the registry takes the first of several
// contexts, chooseContext fails, unless that is the default one or they agree.
func (t *Topic) chooseContext(all []*definition, id schemaID, subject string) (string, error) {
	var contexts, withSubject []string
	var matching []*definition
	for _, def := range all {
		contextName, name := splitSubject(def.Subject)
		contexts = append(contexts, contextName)
		if name == subject {
			withSubject = append(withSubject, contextName)
			matching = append(matching, def)
		}
	}
	agree := !slices.ContainsFunc(matching, func(def *definition) bool { return !def.equal(matching[0]) })
	withSubject = slices.Compact(slices.Sorted(slices.Values(withSubject)))
	switch {
	case slices.Contains(contexts, t.contextName):
		return t.contextName, nil
	case t.contextName != "" && !id.isGUID:
	case slices.Contains(withSubject, DefaultContext):
		return DefaultContext, nil
	case len(withSubject) == 1, len(withSubject) > 1 && agree:
		return withSubject[0], nil
	case len(withSubject) == 0 && slices.Contains(contexts, DefaultContext):
		return DefaultContext, nil
	case id.isGUID:
		return contexts[0], nil
	}
	contexts = slices.Compact(slices.Sorted(slices.Values(contexts)))
	return "", fmt.Errorf("the topic %s has it in these contexts: %s; choose one with --schema-context", t.name, strings.Join(contexts, ", "))
}

// byVersion takes the last definition before the referrer, because the versions of a subject begin
// at 1 again after its permanent deletion. A soft deletion and compaction can move it after the
// referrer.
func (t *Topic) byVersion(_ context.Context, subject string, version int, referrer *definition) (*definition, error) {
	history := t.versions[subjectVersion{subject, version}]
	if len(history) == 0 {
		return nil, t.notFound()
	}
	found := history[0]
	for _, def := range history {
		if def.position < referrer.position {
			found = def
		}
	}
	return found, nil
}

func (t *Topic) notFound() error {
	text := "the store's copy of the topic " + t.name + " does not have it"
	if t.malformed > 0 {
		text += ", but has " + human.Quantity(t.malformed, "malformed record")
	}
	return notFoundError{errors.New(text)}
}
