package source

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Stored is what the key of a segment's object says.
type Stored struct {
	// Path is that of the partition's directory when its incarnation was made, as far as keys keep it.
	Path        string
	Incarnation marker.Incarnation
	Start       uint64
	Upload      marker.UploadID
	Suffix      string // ".log" for the segment, ".index" and so on for the files beside it
}

// ParseKey undoes [Registration.Key]. dir is what the keys of the volume begin with, without a slash at the end. ok is
// false for every other key.
func ParseKey(dir, key string) (s Stored, ok bool) {
	rest, ok := strings.CutPrefix(key, dir+"/")
	slash := strings.LastIndexByte(rest, '/')
	if !ok || slash < 0 {
		return s, false
	}
	where, name := rest[:slash], rest[slash+1:]
	if slash = strings.LastIndexByte(where, '/'); slash <= 0 {
		return s, false
	}
	var err error
	if s.Incarnation, err = marker.ParseIncarnation(where[slash+1:]); err != nil {
		return s, false
	}
	s.Path = where[:slash]
	stem, name, _ := strings.Cut(name, "-")
	start, suffix, ok := segment.ParseStem(stem)
	dot := strings.IndexByte(name, '.')
	if !ok || suffix != "" || dot < 0 {
		return s, false
	}
	if s.Upload, err = marker.ParseUploadID(name[:dot]); err != nil {
		return s, false
	}
	s.Start, s.Suffix = start, name[dot:]
	return s, true
}

// RegistrationPrefix is the prefix of the registration under which the object was stored. dir is as in [ParseKey].
func (s Stored) RegistrationPrefix(dir string) string {
	return dir + "/" + s.Path + "/" + s.Incarnation.String()
}

// ErrLaterObject: a later version of tierfs stored a segment in a form that this one does not know.
var ErrLaterObject = errors.New("the object was written by a later version of tierfs, in a format that this version cannot read")

// ErrMetadata: an object has not the metadata that tierfs gives a segment. A copy of a bucket may have lost it.
var ErrMetadata = errors.New("the object does not have valid segment metadata")

// RecordOf returns the record of a segment from the metadata of its object. It fails with ErrLaterObject or ErrMetadata.
func RecordOf(metadata map[string]string) (marker.Record, error) {
	if v, err := strconv.Atoi(metadata["formatversion"]); err == nil && v > 2 {
		return marker.Record{}, fmt.Errorf("%w: version %d", ErrLaterObject, v)
	}
	if e := metadata["encoding"]; e != "" && e != "0" {
		return marker.Record{}, fmt.Errorf("%w: encoding %s", ErrLaterObject, e)
	}
	m := metadataReader{from: metadata}
	rec := marker.Record{
		Start: m.unsigned("startoffset"), End: m.unsigned("endoffset"),
		Size: m.signed("size"), IndexSize: m.signed("indexsize"),
		FirstTimestamp: m.signed("starttimestamp"), MaxTimestamp: m.signed("maxtimestamp"),
	}
	if metadata["flags"] != "" {
		rec.Flags = uint16(m.unsigned("flags"))
	}
	var err1, err2 error
	rec.Incarnation, err1 = marker.ParseIncarnation(metadata["incarnation"])
	rec.UploadID, err2 = marker.ParseUploadID(metadata["uploadid"])
	hash, err3 := hex.DecodeString(metadata["loghash"])
	if err3 == nil && len(hash) != len(rec.LogHash) {
		err3 = fmt.Errorf("loghash has %d bytes", len(hash))
	}
	copy(rec.LogHash[:], hash)
	err := errors.Join(m.err, err1, err2, err3)
	if err == nil {
		err = rec.Validate()
	}
	if err != nil {
		return marker.Record{}, fmt.Errorf("%w: %w", ErrMetadata, err)
	}
	return rec, nil
}

// metadataReader reads numbers and keeps the first error.
type metadataReader struct {
	from map[string]string
	err  error
}

func (m *metadataReader) unsigned(key string) uint64 {
	n, err := strconv.ParseUint(m.from[key], 10, 64)
	m.note(key, err)
	return n
}

func (m *metadataReader) signed(key string) int64 {
	n, err := strconv.ParseInt(m.from[key], 10, 64)
	m.note(key, err)
	return n
}

func (m *metadataReader) note(key string, err error) {
	if m.err == nil && err != nil {
		m.err = fmt.Errorf("%s: %w", key, err)
	}
}
