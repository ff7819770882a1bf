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

// Object is the service's object resource. An upload sends it before the object's bytes.
type Object struct {
	Name         string            `json:"name"`
	ContentType  string            `json:"contentType,omitempty"`
	StorageClass string            `json:"storageClass,omitempty"` // "" for the bucket's default
	CRC32C       string            `json:"crc32c,omitempty"`       // see EncodeCRC32C
	Metadata     map[string]string `json:"metadata,omitempty"`
	Size         int64             `json:"size,string,omitempty"`
	Created      time.Time         `json:"timeCreated,omitzero"` // when the object was uploaded
}

// Listing is a page of a listing.
type Listing struct {
	Items []Object `json:"items"`
	Next  string   `json:"nextPageToken"` // "" on the last page
}

// Bucket contains the fields of the service's bucket resource that matter to tierfs.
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

// Rule is a lifecycle rule of a bucket.
type Rule struct {
	Action struct {
		Type string `json:"type"`
	} `json:"action"`
	Condition struct {
		IsLive                  *bool    `json:"isLive"` // nil matches both live and noncurrent versions
		NumNewerVersions        int64    `json:"numNewerVersions"`
		DaysSinceNoncurrentTime int64    `json:"daysSinceNoncurrentTime"`
		NoncurrentTimeBefore    string   `json:"noncurrentTimeBefore"`
		DaysSinceCustomTime     int64    `json:"daysSinceCustomTime"`
		CustomTimeBefore        string   `json:"customTimeBefore"`
		MatchesPrefix           []string `json:"matchesPrefix"` // key prefixes; empty matches all keys
	} `json:"condition"`
}

// Parse decodes a Cloud Storage resource, and rejects any other document; see CheckKind.
func Parse(b []byte, v any) error {
	if err := CheckKind(b); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage: %s", objstore.ErrConfig, wire.OneLine(err.Error()))
	}
	return nil
}

// EncodeCRC32C encodes a checksum as the service expects it: base64 of four big-endian bytes.
func EncodeCRC32C(sum uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}
