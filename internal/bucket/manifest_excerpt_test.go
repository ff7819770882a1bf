package bucket

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func sampleVolume() VolumeManifest {
	state := LogState{Start: 7, Files: map[string][]byte{LeaderEpochFile: []byte("0\n0\n"), TopicFile: []byte("id")}}
	return VolumeManifest{
		Volume: "v", Home: `p&",{[:/v\`, AttachedCopies: true,
		Partitions: map[string]string{"1": "b-0", "2": "a-0"},
		Logs:       map[string]LogState{"a-0": state, "b-0": state, "b-1": {}},
		Files:      map[string][]byte{MetaFile: []byte("node.id=1"), "empty": {}, "nil": nil},
	}
}

func beginsWithA(path string) bool { return strings.HasPrefix(path, "a") }

// narrowed removes the directories that beginsWithA rejects.
func narrowed(m VolumeManifest) VolumeManifest {
	maps.DeleteFunc(m.Partitions, func(_, path string) bool { return !beginsWithA(path) })
	maps.DeleteFunc(m.Logs, func(path string, _ LogState) bool { return !beginsWithA(path) })
	return m
}

func TestReadExcerpt(t *testing.T) {
	read := func(version int, m VolumeManifest, truncated int) (Excerpt, error) {
		s := sim.New(sim.Options{})
		b, err := manifestFormat.Encode(version, m)
		if err == nil {
			_, err = s.Put(t.Context(), "k", objstore.BytesBody(b[:len(b)-truncated]), objstore.PutOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		return ReadExcerpt(t.Context(), Plain(s), objstore.Info{Key: "k"}, beginsWithA)
	}
	got, err := read(extendedVersion, sampleVolume(), 0)
	want := Excerpt{narrowed(sampleVolume()), map[string]Omitted{"b-0": {"1", []byte("id")}, "b-1": {"", []byte{}}}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("%v\n%s", err, diff)
	}
	escaped := sampleVolume()
	escaped.Partitions["3"] = "a&"
	got, err = read(plainVersion, escaped, 0)
	if diff := cmp.Diff(Excerpt{VolumeManifest: escaped}, got); diff != "" || err != nil {
		t.Errorf("with an escape: %v\n%s", err, diff)
	}
	if _, err := read(extendedVersion+1, sampleVolume(), 0); !errors.Is(err, ErrNewerManifest) {
		t.Errorf("a later version: %v", err)
	}
	if _, err := read(plainVersion, sampleVolume(), 1); !errors.Is(err, ErrManifest) {
		t.Errorf("a truncated object: %v", err)
	}
}

// An excerpt of any valid document has the same wanted part as package json finds. For a document as
// tierfs writes it, the omitted directories are the same too.
func FuzzExcerpt(f *testing.F) {
	compact, _ := json.Marshal(sampleVolume())
	indented, _ := json.MarshalIndent(sampleVolume(), "", " ")
	f.Add(compact)
	f.Add(indented)
	f.Add([]byte(`{"partitions":{"1":"a","1":"b"}}`))
	f.Add([]byte(`{"partitions":{"1":"b","2":"b"},"logs":{},"later":[{"logs":1},2]}`))
	f.Add([]byte(`{"Files":{"a":"YQ=="},"files":{"a":""}}`))
	f.Add([]byte(`{"logs":{"\u0061":{}},"partitions":null}`))
	f.Add([]byte(`{"logs":{"a:":{},":":{}}}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		got, ok := decodeExcerpt(content, beginsWithA)
		var whole VolumeManifest
		if json.Unmarshal(content, &whole) != nil {
			return
		}
		written, _ := json.Marshal(whole) // nothing is accepted after an error
		if e, ok := decodeExcerpt(written, beginsWithA); ok {
			checkOmitted(t, e, whole)
		}
		if diff := cmp.Diff(narrowed(whole), narrowed(got.VolumeManifest)); ok && diff != "" {
			t.Error(diff)
		}
	})
}

func checkOmitted(t *testing.T, e Excerpt, whole VolumeManifest) {
	for path, o := range e.Omitted {
		if beginsWithA(path) || !bytes.Equal(o.TopicFile, whole.Logs[path].Files[TopicFile]) {
			t.Errorf("%q is omitted as %+v", path, o)
		}
		if o.Incarnation != "" {
			e.Partitions[o.Incarnation] = path
		}
		if state, ok := whole.Logs[path]; ok {
			e.Logs[path] = state
		}
	}
	if !maps.Equal(e.Partitions, whole.Partitions) || len(e.Logs) != len(whole.Logs) {
		t.Errorf("the excerpt and its omissions are %+v, want %+v", e, whole)
	}
}
