package remote

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/marker"
)

// ErrMetadata means that an object lacks the metadata of a segment. Copying a bucket may drop it.
var ErrMetadata = errors.New("the object does not have valid segment metadata")

const (
	// The format version in the metadata is 1 for a marker without flags, and 2 otherwise. It is 3
	// for an encoded object and for the copy of an attached segment, which tierfs 0.2.0 must not use.
	firstVersion  = 1
	flagsVersion  = 2
	latestVersion = 3

	digestKey = "loghash"
	shiftKey  = "shift"
	// IncarnationKey is the entry with the incarnation of the directory that uploaded the object.
	IncarnationKey = "incarnation"
)

// Metadata returns the metadata of the segment's object, from which [MarkerOf] rebuilds the marker.
// The keys consist of letters and digits, because stores change all other characters.
func Metadata(rec marker.Marker) map[string]string {
	m := map[string]string{
		"formatversion":  strconv.Itoa(firstVersion),
		"startoffset":    strconv.FormatUint(rec.Start, 10),
		"endoffset":      strconv.FormatUint(rec.End, 10),
		"starttimestamp": strconv.FormatInt(rec.FirstTimestamp, 10),
		"maxtimestamp":   strconv.FormatInt(rec.MaxTimestamp, 10),
		"size":           strconv.FormatInt(rec.Size, 10),
		"indexsize":      strconv.FormatInt(rec.IndexSize, 10),
		IncarnationKey:   rec.Incarnation.String(),
		"uploadid":       rec.UploadID.String(),
		digestKey:        fmt.Sprintf("%x", rec.LogHash),
		"encoding":       strconv.FormatUint(uint64(rec.Encoding), 10),
		"storedsize":     strconv.FormatInt(rec.StoredSize, 10),
	}
	// The key already shows that an object is shared, and the reference differs for each volume.
	if flags := rec.Flags &^ marker.FlagShared; flags != 0 {
		m["formatversion"], m["flags"] = strconv.Itoa(flagsVersion), strconv.Itoa(int(flags))
	}
	if rec.Encoding != Plain {
		m["formatversion"] = strconv.Itoa(latestVersion)
	}
	return m
}

// Metadata is [Metadata] for the upload of a segment that may be attached.
func (s Segment) Metadata() map[string]string {
	m := Metadata(s.Marker)
	if s.Shift != 0 {
		m["formatversion"], m[shiftKey] = strconv.Itoa(latestVersion), strconv.Itoa(int(s.Shift))
	}
	return m
}

// ShiftOf returns the shift of the attach that has copied an object, given the object's metadata.
// It is zero for an object that a broker's segment was uploaded to.
func ShiftOf(metadata map[string]string) kafka.Shift {
	shift, _ := strconv.ParseUint(metadata[shiftKey], 10, 15) // 0 without the key
	return kafka.Shift(shift)
}

// MarkerOf returns the marker of a segment from the metadata of its object. It
// fails with ErrNewerObject or ErrMetadata.
func MarkerOf(metadata map[string]string) (marker.Marker, error) {
	if v, err := strconv.Atoi(metadata["formatversion"]); err == nil && v > latestVersion {
		return marker.Marker{}, fmt.Errorf("%w: version %d", ErrNewerObject, v)
	}
	m := metadataReader{from: metadata}
	rec := marker.Marker{
		Start: m.unsigned("startoffset"), End: m.unsigned("endoffset"),
		Size: m.signed("size"), IndexSize: m.signed("indexsize"),
		FirstTimestamp: m.signed("starttimestamp"), MaxTimestamp: m.signed("maxtimestamp"),
	}
	if e := metadata["encoding"]; e != "" && e != "0" {
		number, err := strconv.ParseUint(e, 10, 32)
		if err != nil || uint32(number) > Compressed|Encrypted {
			return marker.Marker{}, fmt.Errorf("%w: encoding %s", ErrNewerObject, e)
		}
		rec.Encoding, rec.StoredSize = uint32(number), m.signed("storedsize")
	}
	if metadata["flags"] != "" {
		rec.Flags = uint16(m.unsigned("flags"))
	}
	var err1, err2 error
	rec.Incarnation, err1 = marker.ParseIncarnation(metadata[IncarnationKey])
	rec.UploadID, err2 = marker.ParseUploadID(metadata["uploadid"])
	digest, err3 := hex.DecodeString(metadata[digestKey])
	if err3 == nil && len(digest) != len(rec.LogHash) {
		err3 = fmt.Errorf("loghash has %d bytes", len(digest))
	}
	copy(rec.LogHash[:], digest)
	err := errors.Join(m.err, err1, err2, err3)
	if err == nil {
		err = rec.Validate()
	}
	if err != nil {
		return marker.Marker{}, fmt.Errorf("%w: %w", ErrMetadata, err)
	}
	return rec, nil
}

// withUpload returns rec for another upload of the same segment, given that upload's metadata. The
// encoding and the sidecar object, and so the size of the index, are those of the uploader.
func withUpload(rec marker.Marker, id marker.UploadID, metadata map[string]string) (marker.Marker, error) {
	theirs, err := MarkerOf(metadata)
	if err != nil {
		return rec, err
	}
	if theirs.LogHash != rec.LogHash {
		return rec, fmt.Errorf("%w: it has the digest of another segment", ErrMetadata)
	}
	if IsEncrypted(theirs) != IsEncrypted(rec) {
		return rec, fmt.Errorf("%w: only one of it and the segment's marker is encrypted", ErrMetadata)
	}
	rec.UploadID = id
	rec.Flags = theirs.Flags | marker.FlagShared
	rec.IndexSize = theirs.IndexSize
	rec.Encoding = theirs.Encoding
	rec.StoredSize = theirs.StoredSize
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
