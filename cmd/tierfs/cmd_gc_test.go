package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/marker"
)

// storeWithVolume creates a directory store with a volume that has one segment and was last written
// age ago. It returns the store's URL.
func storeWithVolume(t *testing.T, name string, owner bucket.Owner, age time.Duration) string {
	t.Helper()
	dir := t.TempDir()
	if err := dirstore.Initialise(dir); err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(owner)
	if err != nil {
		t.Fatal(err)
	}
	reg := bucket.Registration{Prefix: bucket.PartitionKey("tierfs", name, "orders-0", marker.NewIncarnation())}
	for key, content := range map[string]string{
		bucket.OwnerKey("tierfs", name): string(b), reg.Key(marker.Marker{UploadID: 7}, ".log"): "segment", reg.Key(marker.Marker{UploadID: 7}, ".index"): "index",
	} {
		path, then := filepath.Join(dir, key), time.Now().Add(-age)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, then, then); err != nil {
			t.Fatal(err)
		}
	}
	return "fs:" + dir
}

// hasVolume reports whether the volume is still in the store.
func hasVolume(t *testing.T, store, name string) bool {
	t.Helper()
	_, err := os.Stat(strings.TrimPrefix(store, "fs:") + "/tierfs/" + name + "/owner")
	return err == nil
}

// `tierfs gc` deletes only with --yes. It never deletes a volume that is in use, and deletes a
// volume that may be in use only if its name is typed.
func TestGC(t *testing.T) {
	const month = 30 * 24 * time.Hour
	withHeartbeats, none := bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true, Broker: "# #Sun Dec 27 node.id=7 version=1 cluster.id=C"}, bucket.Owner{Volume: "id", Epoch: 1}
	for _, tc := range []struct {
		name    string
		owner   bucket.Owner
		age     time.Duration
		args    []string
		status  int
		deleted bool
		says    string
	}{
		{"dry run", withHeartbeats, month, nil, 0, false, "volume kafka-1 (node 7, cluster C): 133 B in 3 objects"},
		{"gone", withHeartbeats, month, []string{"--yes"}, 0, true, "is deleted"},
		{"in use", withHeartbeats, time.Minute, []string{"--yes", "--volume-is-gone", "kafka-1"}, 1, false, "in use"},
		{"down since yesterday", withHeartbeats, 24 * time.Hour, []string{"--yes"}, 2, false, "--volume-is-gone kafka-1"},
		{"nobody knows", none, month, []string{"--yes"}, 2, false, "--volume-is-gone kafka-1"},
		{"another name", none, month, []string{"--yes", "--volume-is-gone", "kafka-2"}, 2, false, "--volume-is-gone kafka-1"},
		{"known to be gone", none, month, []string{"--yes", "--volume-is-gone", "kafka-1"}, 0, true, "is deleted"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			store := storeWithVolume(t, "kafka-1", tc.owner, tc.age)
			out, err := runHere(t, nil, append([]string{"gc", "--from", store, "kafka-1"}, tc.args...)...)
			if err != nil {
				out += err.Error()
			}
			if exitStatus(err) != tc.status || hasVolume(t, store, "kafka-1") == tc.deleted || !strings.Contains(out, tc.says) {
				t.Errorf("exit status %d, %s", exitStatus(err), out)
			}
		})
	}
}

// Without a volume argument, gc lists all volumes and their states.
func TestGCList(t *testing.T) {
	out, err := runHere(t, nil, "gc", "--from", storeWithVolume(t, "kafka-1", bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true}, time.Hour))
	if err != nil || !strings.Contains(out, "kafka-1") || !strings.Contains(out, "may be in use") {
		t.Errorf("%v, %s", err, out)
	}
}

// `tierfs gc` removes a lost volume's references to shared objects, and keeps the objects that
// other volumes need.
func TestGCShared(t *testing.T) {
	store := storeWithVolume(t, "kafka-1", bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true}, 30*24*time.Hour)
	s, err := dirstore.Open(strings.TrimPrefix(store, "fs:"))
	if err != nil {
		t.Fatal(err)
	}
	upload := bucket.FolderOf(bucket.GroupDir("tierfs", "cluster")+"/orders-0", 0, marker.Digest{1}).Upload(7)
	for i, volume := range []string{"tierfs/kafka-1", "tierfs/kafka-2"} {
		g := &share.Group{Store: bucket.Plain(s), Volume: volume}
		if err := g.PutRef(t.Context(), upload, marker.RefID(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Put(t.Context(), upload.Log(), objstore.BytesBody([]byte("segment")), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	out, err := runHere(t, nil, "gc", "--from", store, "kafka-1")
	if err != nil || !strings.Contains(out, "1 reference to shared segments") {
		t.Errorf("%s, %v", out, err)
	}
	if out, err = runHere(t, nil, "gc", "--from", store, "--yes", "kafka-1"); err != nil {
		t.Errorf("%s, %v", out, err)
	}
	page, err := s.List(t.Context(), string(upload), "", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 2 || page.Objects[0].Key != upload.Ref(2) || page.Objects[1].Key != upload.Log() {
		t.Errorf("%+v, %v", page, err)
	}
}

// A flag that has no effect without a volume is an error.
func TestGCFlagsNeedVolume(t *testing.T) {
	store := storeWithVolume(t, "kafka-1", bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true}, 30*24*time.Hour)
	for _, flag := range []string{"--yes", "--volume-is-gone=kafka-1", "--earlier"} {
		if out, err := runHere(t, nil, "gc", "--from", store, flag); exitStatus(err) != 2 || !strings.Contains(err.Error(), "need a VOLUME") {
			t.Errorf("%s: %v, %s", flag, err, out)
		}
	}
	for _, args := range [][]string{{"--volume-is-gone=kafka-2"}, {"--earlier"}} {
		if out, err := runHere(t, nil, append([]string{"gc", "--from", store, "--yes", "kafka-1"}, args...)...); err == nil || !hasVolume(t, store, "kafka-1") {
			t.Errorf("%s: %v, %s", args, err, out)
		}
	}
}

// A flag that contradicts --from is a usage error, in either order. One that adds to it is accepted.
func TestFromDisagrees(t *testing.T) {
	owner := bucket.Owner{Volume: "id", Epoch: 1, WritesHeartbeats: true}
	a, b := storeWithVolume(t, "kafka-1", owner, 30*24*time.Hour), storeWithVolume(t, "kafka-1", owner, 30*24*time.Hour)
	for _, flags := range [][]string{
		{"--from", a, "--store", b}, {"--store", b, "--from", a}, {"--from", a + "?prefix=other", "--store-prefix", "tierfs"},
	} {
		for _, command := range [][]string{{"gc", "--yes", "kafka-1"}, {"restore"}} {
			if out, err := runHere(t, nil, append(command, flags...)...); exitStatus(err) != 2 || !strings.Contains(err.Error(), "--from sets") {
				t.Errorf("%s %s: %v, %s", command, flags, err, out)
			}
		}
	}
	if !hasVolume(t, a, "kafka-1") || !hasVolume(t, b, "kafka-1") {
		t.Error("a volume is deleted")
	}
	for _, args := range [][]string{{"--store-prefix", "tierfs"}, {"--store", a + "/", "kafka-1"}} {
		if out, err := runHere(t, nil, append([]string{"gc", "--from", a}, args...)...); err != nil || !strings.Contains(out, a+"?prefix=tierfs") {
			t.Errorf("%s: %v, %s", args, err, out)
		}
	}
	if _, err := runHere(t, nil, "gc", "--from", "ftp://x"); err == nil || !strings.Contains(err.Error(), "--from") || strings.Contains(err.Error(), "--store") {
		t.Errorf("a wrong URL: %v", err)
	}
}
