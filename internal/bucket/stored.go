package bucket

import (
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// Stored is the parsed key of a segment's object.
type Stored struct {
	// Path is the partition's path at the time its incarnation was created, as sanitized for keys.
	Path        string
	Incarnation marker.Incarnation
	Start       uint64
	Upload      marker.UploadID
	Suffix      string // ".log" for the segment; ".side", ".index" and so on for sidecar files
}

// ParseKey is the inverse of [Registration.Key] for objects that are not shared. dir is the
// volume's key prefix, without a trailing slash. ok is false for any other key.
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
	s.Incarnation, err = marker.ParseIncarnation(where[slash+1:])
	if err != nil {
		return s, false
	}
	s.Path = where[:slash]
	baseOffset, name, _ := strings.Cut(name, "-")
	start, suffix, ok := segment.ParseBaseOffset(baseOffset)
	dot := strings.IndexByte(name, '.')
	if !ok || suffix != "" || dot < 0 {
		return s, false
	}
	s.Upload, err = marker.ParseUploadID(name[:dot])
	if err != nil {
		return s, false
	}
	s.Start = start
	s.Suffix = name[dot:]
	return s, true
}

// RegistrationPrefix returns the [Registration.Prefix] under which the object was stored. dir is as
// in [ParseKey].
func (s Stored) RegistrationPrefix(dir string) string {
	return dir + "/" + s.Path + "/" + s.Incarnation.String()
}
