//go:build nightly

package readbucket

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// Both readers decode a compressed and encrypted store, and the mount follows a key rotation.
func TestReadEncodedStore(t *testing.T) {
	t.Parallel()
	a := newArchive(t)
	identity, other := filepath.Join(a.dir, "own.key"), filepath.Join(a.dir, "other.key")
	a.exits(a.command("keys", "new", identity), 0, "age1")
	a.exits(a.command("keys", "new", other), 0, "age1")
	backingDir := a.kafkaDir()
	var values [][]byte
	text := func(next uint64, batches, _, size int) (log, index []byte, end uint64) {
		for end = next; end < next+uint64(2*batches); end += 2 {
			for offset := end; offset < end+2; offset++ {
				values = append(values, bytes.Repeat(fmt.Appendf(nil, "value %03d ", offset), size/10))
			}
			log = append(log, segmenttest.KafkaBatch(end, segmenttest.Epoch, values[end:])...)
		}
		indexes, err := kafka.Replay(bytes.NewReader(log), next, nil)
		a.must(err)
		return log, indexes.Offset, end
	}
	a.write(backingDir, "orders-0", 0, 3, text) // replaces the random values, which do not compress
	a.store.Env = append(a.store.Env, "TIERFS_STORE_COMPRESSION=auto", "TIERFS_ENCRYPTION_IDENTITY_FILE="+identity)
	broker := a.tier(backingDir, "kafka")
	a.awaitTopics(300)
	a.store.Env = slices.Clone(a.store.Env[:len(a.store.Env)-2]) // the readers get the identity by flag

	objects, err := a.store.Objects("orders-0", ".log")
	a.must(err)
	if len(objects) != 3 {
		t.Fatalf("the store has the segments %v", objects)
	}
	for key, size := range objects {
		stored, err := os.ReadFile(filepath.Join(a.store.Root, key))
		a.must(err)
		if size > 200000 || !bytes.HasPrefix(stored, []byte("age-encryption.org/v1")) {
			t.Errorf("%s is not compressed and encrypted: it has %d bytes, and begins with %.30q", key, size, stored)
		}
	}
	cat := []string{"cat", "--config", filepath.Join(a.dir, "reader.toml"), "--format=raw", "orders"}
	for _, command := range [][]string{cat, a.arguments()} {
		a.exits(a.command(command...), 1, "missing or wrong encryption key")
		a.exits(a.command(append(command, "--encryption-identity-file", other)...), 1, "missing or wrong encryption key")
	}

	withKey := "--encryption-identity-file=" + identity
	m := startReadOnly(t, a.command(a.arguments(withKey)...), a.point)
	a.awaitFiles()
	a.exits(a.command("keys", "rotate", "--config", broker.Config(), withKey), 0, "")
	_, err = broker.Do(t.Context(), "reload", backingDir)
	a.must(err)
	a.write(backingDir, "orders-0", 300, 1, text)
	a.awaitFiles()
	m.ends(unix.SIGTERM, 0)
	for _, from := range []int{0, 175} {
		got, err := a.command(append(cat, withKey, fmt.Sprint("--offset=", from))...).Output()
		if want := append(bytes.Join(values[from:], []byte("\n")), '\n'); err != nil || !bytes.Equal(got, want) {
			t.Errorf("cat from offset %d: got %d bytes, want %d other bytes: %v", from, len(got), len(want), err)
		}
	}
}
