package schemas

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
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
func (t *Topic) Add(key, value []byte) {
	var k struct {
		KeyType string `json:"keytype"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
	if json.Unmarshal(key, &k) != nil || k.KeyType == "" {
		t.malformed++
		return
	}
	if k.KeyType != "SCHEMA" || len(value) == 0 {
		return
	}
	at := subjectVersion{joinSubject(splitSubject(k.Subject)), k.Version}
	def := &definition{position: t.count}
	if json.Unmarshal(value, def) != nil || def.Schema == "" {
		t.malformed++
		return
	}
	def.Subject = at.subject
	t.count++
	t.versions[at] = append(t.versions[at], def)
	for _, id := range []schemaID{{number: def.ID}, {guid: def.guid(), isGUID: true}} {
		t.ids[id] = append(t.ids[id], def)
	}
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

// byID returns the definitions in the chosen context, or in the only one that has the id under the
// subject. Without such a context it returns those of all contexts.
func (t *Topic) byID(_ context.Context, id schemaID, subject string) ([]*definition, error) {
	all := t.ids[id]
	if len(all) == 0 {
		return nil, t.notFound()
	}
	byContext := map[string][]*definition{}
	var withSubject []string
	for _, def := range all {
		contextName, name := splitSubject(def.Subject)
		byContext[contextName] = append(byContext[contextName], def)
		if name == subject && !slices.Contains(withSubject, contextName) {
			withSubject = append(withSubject, contextName)
		}
	}
	switch {
	case byContext[t.contextName] != nil:
		return byContext[t.contextName], nil
	case t.contextName != "" && !id.isGUID:
		contexts := strings.Join(slices.Sorted(maps.Keys(byContext)), ", ")
		return nil, fmt.Errorf("the topic %s has it in these contexts: %s; choose one with --schema-context", t.name, contexts)
	case len(withSubject) == 1:
		return byContext[withSubject[0]], nil
	}
	return all, nil
}

// byVersion takes the last definition before the referrer, because the versions of a subject begin
// at 1 again after its permanent deletion. A soft deletion and compaction can move it after the
// referrer. Its lower id then shows that it is not such a new version.
func (t *Topic) byVersion(_ context.Context, subject string, version int, referrer *definition) (*definition, error) {
	var found *definition
	for _, def := range t.versions[subjectVersion{subject, version}] {
		isFallback := found == nil && def.ID < referrer.ID
		if def.position < referrer.position || isFallback {
			found = def
		}
	}
	if found == nil {
		return nil, t.notFound()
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
