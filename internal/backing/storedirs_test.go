package backing

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// StoreDirs finds a volume's objects without opening the volume, even after a change of the prefix.
func TestStoreDirs(t *testing.T) {
	backingDir := t.TempDir()
	root, err := unix.Open(backingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	check := func(claimed bool, dirs ...string) {
		t.Helper()
		got, has, err := StoreDirs(root, "now")
		if err != nil || has != claimed || !slices.Equal(got, dirs) {
			t.Errorf("%q, %v, %v; want %q, %v", got, has, err, dirs, claimed)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(backingDir, ".tierfs", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check(false)
	if err := os.MkdirAll(filepath.Join(backingDir, ".tierfs/partitions"), 0o700); err != nil {
		t.Fatal(err)
	}
	check(false)
	write("volume", `{"id":"0123456789abcdef0123456789abcdef","name":"orders"}`)
	check(false, "now/orders")
	write("epoch", `{"epoch":1,"nonce":"a"}`)
	check(false, "now/orders")
	write("epoch", `{"epoch":1,"nonce":"a","claimed":true}`)
	write("partitions/a", `{"prefix":"before/it/orders/orders-0/a"}`)
	write("partitions/b", `{"prefix":"orders/orders-1/b"}`)
	write("partitions/c", `{"prefix":"before/it/orders/x/c"}`)
	write("partitions/d", `damaged`)
	got, _, _ := StoreDirs(root, "now")
	slices.Sort(got)
	if want := []string{"before/it/orders", "now/orders", "orders"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	write("epoch", `damaged`)
	if _, _, err := StoreDirs(root, "now"); err == nil {
		t.Error("a damaged epoch says nothing")
	}
}
