package remote

import (
	"errors"
	"maps"
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// Metadata of an unknown format is refused as such, and damaged metadata yields no marker.
func TestMarkerOf(t *testing.T) {
	whole := map[string]string{
		"formatversion": "1", "startoffset": "10", "endoffset": "19", "starttimestamp": "-1", "maxtimestamp": "5", "size": "100", "indexsize": "8",
		"incarnation": "101112131415161718191a1b1c1d1e1f", "uploadid": "0123456789abcdef", "loghash": "000102030405060708090a0b0c0d0e0f",
	}
	rec, err := MarkerOf(whole)
	if err != nil || rec.Start != 10 || rec.End != 19 || rec.FirstTimestamp != -1 || rec.MaxTimestamp != 5 || rec.Size != 100 || rec.IndexSize != 8 || rec.LogHash[15] != 15 {
		t.Errorf("MarkerOf = %+v, %v", rec, err)
	}
	for _, tc := range []struct {
		key, value string
		want       error
	}{
		{"formatversion", "4", ErrNewerObject},
		{"encoding", "4", ErrNewerObject},
		{"startoffset", "", ErrMetadata},
		{"endoffset", "9", ErrMetadata},
		{"loghash", "00", ErrMetadata},
		{"uploadid", "0", ErrMetadata},
		{"flags", "8", ErrMetadata},
	} {
		bad := maps.Clone(whole)
		bad[tc.key] = tc.value
		if rec, err := MarkerOf(bad); !errors.Is(err, tc.want) || rec != (marker.Marker{}) {
			t.Errorf("%s = %q: %+v, %v, want %v", tc.key, tc.value, rec, err, tc.want)
		}
	}
}
