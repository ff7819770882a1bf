package bucket

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// A path in a key has only characters that every store preserves, and never collides with the owner
// object.
func TestKeyPath(t *testing.T) {
	for path, want := range map[string]string{
		"t-0": "t-0", "a/b c/d": "a/b_c/d", "owner/x": "owner_/x", "x/owner": "x/owner", "\xff\n": "__",
		`a\b`: "a_b", "a./b": "a._/b", "a..": "a.._", strings.Repeat("x", 199) + ".y": strings.Repeat("x", 199) + "._",
		strings.Repeat("x", 250): strings.Repeat("x", 200),
	} {
		if got := keyPath(path); got != want {
			t.Errorf("%q: got %q, want %q", path, got, want)
		}
	}
}

// Every version looks for the owner object and the heartbeat under these keys.
func TestVolumeKeys(t *testing.T) {
	if got := OwnerKey("", "v"); got != "v/owner" {
		t.Errorf("the owner object is %s", got)
	}
	if got := HeartbeatKey("p", "v", 7); got != "p/v/.tierfs/alive-7" {
		t.Errorf("the heartbeat's key is %s", got)
	}
}

// Every object that an upload may have written is deleted with it, even if only the upload's name
// is known.
func TestSuffixes(t *testing.T) {
	files := []string{".index", ".timeindex"}
	for _, tc := range []struct {
		rec  marker.Marker
		want string
	}{
		{marker.Marker{}, ".index .timeindex .sums .side .log"},
		{marker.Marker{Size: 1}, ".index .timeindex .log"},
		{marker.Marker{Size: 1, Flags: marker.FlagBlockChecksums}, ".index .timeindex .sums .log"},
		{marker.Marker{Size: 1, Flags: marker.FlagSidecar}, ".side .log"},
		{marker.Marker{Size: 1, Flags: marker.FlagSidecar | marker.FlagBlockChecksums}, ".side .log"},
	} {
		if got := strings.Join(Suffixes(tc.rec, files), " "); got != tc.want {
			t.Errorf("size %d, flags %d: %s, want %s", tc.rec.Size, tc.rec.Flags, got, tc.want)
		}
	}
}

func TestGroupOf(t *testing.T) {
	for _, id := range []string{"", "q1Sh-9_ISia_zwGINzRvyQ", "-1Sh-9_ISia_zwGINzRvyQ"} {
		if group := GroupOf(id); group != id {
			t.Errorf("the cluster %q has the group %q, but earlier versions use its id", id, group)
		}
	}

	seen := map[string]bool{}
	for _, id := range []string{"q1Sh-9_ISia_zwGINzRvyQ==", "a/b", "a+b", "a b", "..", "é", strings.Repeat("a", 64)} {
		group := GroupOf(id)
		if !ValidGroup(group) || seen[group] {
			t.Errorf("the cluster %q has the invalid or repeated group %q", id, group)
		}
		seen[group] = true
	}
}
