package bucket

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/tierfs/tierfs/internal/objstore"
)

// An Excerpt is a [VolumeManifest] whose Partitions and Logs lack some directories.
type Excerpt struct {
	VolumeManifest
	Omitted map[string]Omitted // by path
}

// Omitted identifies a directory. A field is empty if the manifest does not record it.
type Omitted struct {
	Incarnation string
	TopicFile   []byte
}

// ReadExcerpt is like [ReadManifest], but does not decode the directories that are not wanted. It omits
// none if wanted is nil, or if the manifest is unusual, as one with an escape in a path is.
func ReadExcerpt(ctx context.Context, s *Bucket, o objstore.Info, wanted func(path string) bool) (Excerpt, error) {
	return GetEnvelope(ctx, manifestFormat, s, o.Key, o.Size, func(b []byte) (Excerpt, error) {
		if wanted != nil {
			if e, ok := decodeExcerpt(manifestFormat.Content(b), wanted); ok {
				return e, nil
			}
		}
		m, err := DecodeManifest[VolumeManifest](b)
		return Excerpt{VolumeManifest: m}, err
	})
}

// excerptDecoder takes the bulk out of a manifest's JSON, and leaves the rest to package json. Only the
// checksum of the object protects the omitted entries.
type excerptDecoder struct {
	splitter
	Excerpt
	wanted func(path string) bool
}

func decodeExcerpt(content []byte, wanted func(path string) bool) (e Excerpt, ok bool) {
	if len(content) == 0 || !utf8.Valid(content) {
		return e, false
	}
	d := &excerptDecoder{wanted: wanted, Excerpt: Excerpt{Omitted: map[string]Omitted{}}}
	takers := map[string]func(member) bool{"partitions": d.takePartition, "logs": d.takeLog, "files": d.takeFile}
	var names, rest [][]byte
	for field := range d.members(content) {
		if slices.ContainsFunc(names, func(name []byte) bool { return bytes.EqualFold(name, field.name) }) {
			return e, false // package json merges such fields
		}
		names = append(names, field.name)
		if take := takers[string(field.name)]; take != nil {
			field.whole = d.without(field, take)
		}
		rest = append(rest, field.whole)
	}
	err := json.Unmarshal(objectOf(rest), &d.VolumeManifest)
	return d.Excerpt, err == nil && !d.failed
}

// without returns a field whose value is a sorted map, without the entries that take has accepted.
func (d *excerptDecoder) without(field member, take func(member) bool) []byte {
	var rest [][]byte
	var previous []byte
	for entry := range d.members(field.value) {
		d.failed = d.failed || bytes.Compare(entry.name, previous) <= 0
		previous = entry.name
		if !take(entry) {
			rest = append(rest, entry.whole)
		}
	}
	return slices.Concat(bytes.TrimSuffix(field.whole, field.value), objectOf(rest))
}

func objectOf(members [][]byte) []byte {
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}"))
}

func (d *excerptDecoder) takePartition(entry member) bool {
	path := string(d.text(entry.value))
	if _, repeated := d.Omitted[path]; repeated || d.wanted(path) {
		return false
	}
	d.Omitted[path] = Omitted{Incarnation: string(entry.name)}
	return true
}

func (d *excerptDecoder) takeLog(entry member) bool {
	path := string(entry.name)
	o, omitted := d.Omitted[path]
	if !omitted && d.wanted(path) {
		return false
	}
	o.TopicFile = d.file(d.find(d.find(entry.value, "files"), TopicFile))
	d.Omitted[path] = o
	return true
}

// takeFile decodes a file of the root. Each of Kafka's checkpoints has a line for each partition.
func (d *excerptDecoder) takeFile(entry member) bool {
	if string(entry.value) == "null" {
		return false
	}
	if d.Files == nil {
		d.Files = map[string][]byte{}
	}
	d.Files[string(entry.name)] = d.file(entry.value)
	return true
}

func (d *excerptDecoder) file(value []byte) []byte {
	content, err := base64.StdEncoding.AppendDecode([]byte{}, d.text(value))
	d.failed = d.failed || err != nil
	return content
}

// ManifestMayList reports whether a [VolumeManifest] may list a wanted Kafka partition, in a fraction
// of the time and memory that decoding takes. wanted is called with each string of the document that
// could be the name of such a directory. A manifest without [VolumeManifest.Logs] may list any.
func ManifestMayList(ctx context.Context, s *Bucket, key string, wanted func(path string) bool) (bool, error) {
	return GetEnvelope(ctx, manifestFormat, s, key, 0, func(b []byte) (bool, error) {
		var found, hasLogs bool
		err := manifestFormat.Scan(b, func(text []byte) bool {
			hasLogs = hasLogs || string(text) == "logs"
			found = bytes.IndexByte(text, '-') >= 0 && string(text) != LeaderEpochFile && wanted(string(text))
			return !found
		})
		if err != nil {
			return false, fmt.Errorf("%s: %w", key, err)
		}
		return found || !hasLogs, nil
	})
}
