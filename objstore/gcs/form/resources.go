package form

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/wire"
)

// Object is what the service says of an object, and what it is told in front of its bytes.
type Object struct {
	Name         string            `json:"name"`
	ContentType  string            `json:"contentType,omitempty"`
	StorageClass string            `json:"storageClass,omitempty"` // "": the bucket's
	CRC32C       string            `json:"crc32c,omitempty"`       // as EncodeCRC32C has it
	Metadata     map[string]string `json:"metadata,omitempty"`
	Size         int64             `json:"size,string,omitempty"`
	Created      time.Time         `json:"timeCreated,omitzero"` // when its bytes were put
}

// Listing is a page of a listing.
type Listing struct {
	Items []Object `json:"items"`
	Next  string   `json:"nextPageToken"` // "": it is the last
}

// Bucket is what the service says of a bucket: the settings that matter to tierfs.
type Bucket struct {
	Versioning struct {
		Enabled bool `json:"enabled"`
	} `json:"versioning"`
	RetentionPolicy struct {
		Seconds int64 `json:"retentionPeriod,string"`
	} `json:"retentionPolicy"`
	DefaultEventBasedHold bool `json:"defaultEventBasedHold"`
	SoftDeletePolicy      struct {
		Seconds int64 `json:"retentionDurationSeconds,string"`
	} `json:"softDeletePolicy"`
	HierarchicalNamespace struct {
		Enabled bool `json:"enabled"`
	} `json:"hierarchicalNamespace"`
	Lifecycle struct {
		Rules []Rule `json:"rule"`
	} `json:"lifecycle"`
}

// Rule is one of a bucket's lifecycle.
type Rule struct {
	Action struct {
		Type string `json:"type"`
	} `json:"action"`
	Condition struct {
		IsLive                  *bool    `json:"isLive"` // nil: of live objects and of noncurrent versions
		NumNewerVersions        int64    `json:"numNewerVersions"`
		DaysSinceNoncurrentTime int64    `json:"daysSinceNoncurrentTime"`
		NoncurrentTimeBefore    string   `json:"noncurrentTimeBefore"`
		DaysSinceCustomTime     int64    `json:"daysSinceCustomTime"`
		CustomTimeBefore        string   `json:"customTimeBefore"`
		MatchesPrefix           []string `json:"matchesPrefix"` // of keys; none: all
	} `json:"condition"`
}

// Parse reads an answer of the service's about something, and takes no other; see CheckKind.
func Parse(b []byte, v any) error {
	if err := CheckKind(b); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage: %s", objstore.ErrConfig, wire.OneLine(err.Error()))
	}
	return nil
}

// EncodeCRC32C gives a checksum the service's form: base64 of four big-endian bytes.
func EncodeCRC32C(sum uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}
