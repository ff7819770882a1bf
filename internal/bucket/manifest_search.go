package bucket

import (
	"bytes"
	"context"
	"fmt"
)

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
