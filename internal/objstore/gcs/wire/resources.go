package wire

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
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

// Parse decodes a Cloud Storage resource, and rejects any other document; see CheckKind.
func Parse(b []byte, v any) error {
	if err := CheckKind(b); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage: %s", objstore.ErrConfig, transport.OneLine(err.Error()))
	}
	return nil
}

// EncodeCRC32C encodes a checksum as the service expects it: base64 of four big-endian bytes.
func EncodeCRC32C(sum uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}
