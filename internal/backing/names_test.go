package backing

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/marker"
)

// openTest opens a directory for a test.
func openTest(t *testing.T, path string) int {
	t.Helper()
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) }) // read-only
	return fd
}

// Only the names of tierfs are reserved. No name that a broker can give to a file or directory is
// reserved.
func TestReserved(t *testing.T) {
	dir := openTest(t, t.TempDir())
	const baseOffset = "00000000000000000042"
	for _, c := range []struct {
		root bool
		name string
		want bool
	}{
		{true, ".tierfs", true},
		{true, ".tierfs-partition", true}, // in the generic layout, the root may contain segments
		{false, ".tierfs-partition", true},
		{false, ".tierfs-tmp-0123456789abcdef", true},
		{false, ".tierfs-twin-" + baseOffset + ".remote", true},
		{false, ".tierfs-start-" + baseOffset, true},
		{false, ".tierfs-start-" + baseOffset + "-0", false},
		{false, baseOffset + ".remote", true},
		{false, baseOffset + ".uploaded", true},
		{false, baseOffset + ".log.deleted.remote", true},
		{false, baseOffset + ".remote.remote", true},

		{false, ".tierfs", false},
		{true, ".tierfs-0", false}, // Kafka topics
		{true, ".tierfs-orders-0", false},
		{true, ".tierfs-partition-0", false},
		{true, ".tierfs-tmp-2147483647", false},
		{true, ".tierfs-twin-0", false},
		{true, ".tierfs-0.0123456789abcdef0123456789abcdef-delete", false},
		{true, "orders.remote-0", false},
		{true, "orders.remote", false}, // topics of brokers that name a directory after its topic
		{true, "orders.uploaded", false},
		{true, ".remote", false},
		{false, "state.uploaded", false},
	} {
		if got := Reserved(dir, c.root, c.name); got != c.want {
			t.Errorf("%s, in the root %v: reserved is %v", c.name, c.root, got)
		}
	}
}

// Any other name with a marker's suffix is reserved while the marker exists, even if the marker is
// damaged.
func TestReservedWithMarker(t *testing.T) {
	path := t.TempDir()
	dir := openTest(t, path)
	whole := marker.Marker{Start: 1, End: 2, Size: 3, Incarnation: marker.NewIncarnation(), UploadID: marker.NewUploadID()}.Marshal()
	damaged := whole
	damaged[20]++
	for name, content := range map[string][]byte{"whole": whole[:], "damaged": damaged[:], "mine": []byte("x")} {
		if err := os.WriteFile(filepath.Join(path, name+".remote"), content, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, suffix := range []string{RemoteSuffix, UploadedSuffix} {
			if got, want := Reserved(dir, false, name+suffix), name != "mine"; got != want {
				t.Errorf("%s: reserved is %v", name+suffix, got)
			}
		}
	}
}

// Every visible name maps to two unique backing names, and can be recovered from either.
func TestBackingNames(t *testing.T) {
	const baseOffset = "00000000000000000042"
	taken := map[string]bool{}
	for _, name := range []string{baseOffset + ".log", baseOffset, baseOffset + ".log.deleted", baseOffset + ".index", "x", "x.log"} {
		remote, uploaded := RemoteName(name), UploadedName(name)
		if taken[remote] || taken[uploaded] {
			t.Errorf("%s: %s or %s is another's", name, remote, uploaded)
		}
		taken[remote], taken[uploaded] = true, true
		if got, ok := VisibleOfRemote(remote); !ok || got != name {
			t.Errorf("%s came back as %q", name, got)
		}
		if got, ok := VisibleOfUploaded(uploaded); !ok || got != name {
			t.Errorf("%s came back as %q", name, got)
		}
		if got, ok := Visible(remote); !ok || got != name {
			t.Errorf("%s is seen as %q", remote, got)
		}
		if _, ok := Visible(uploaded); ok {
			t.Errorf("%s is seen", uploaded)
		}
	}
}
