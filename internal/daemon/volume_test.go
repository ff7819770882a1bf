package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
)

// Without a CRC-32C from the first pass, an upload to Google Cloud Storage would read its segment
// once more. No other store uses that checksum.
func TestOnlyUploadsToGCSHaveACRC32C(t *testing.T) {
	for backend, want := range map[string]bool{"gcs": true, "s3": false, "azure": false, "fs": false} {
		d := &daemon{cfg: new(config.Config), conn: &storeconn.Conn{Store: bucket.Plain(nil)}, compressor: &compressor{cores: 2}}
		d.cfg.Store.Backend = backend
		if has := remote.NewHasher(d.volumeStore()).Body(nil, 0).CRC32C != nil; has != want {
			t.Errorf("%s: an upload has a CRC-32C: %v, want %v", backend, has, want)
		}
	}
}
