//go:build stores

package main

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/testutil/realstores"
)

// These are the cases of the contract that a server is known to fail. docs/reference/stores.md has the same list.
var (
	minioDeviates   = map[string]string{"put_metadata_at_the_limit": "the limit for metadata is slightly below 2 KiB"}
	seaweedDeviates = map[string]string{
		"put_unusual_characters": "a key cannot end in a backslash",
		"head_missing":           "with versioning, a HEAD of a directory succeeds",
	}
	cephDeviates          = map[string]string{"get_while_replaced": "a GET can fail with 500 while its object is replaced"}
	cephVersionedDeviates = map[string]string{
		"probe": unconditional, "if_absent_empty": unconditional, "if_absent_other": unconditional, "if_absent_other_large": unconditional,
		"if_absent_keeps_metadata": unconditional, "if_absent_16_at_once": unconditional,
	}
	rcloneDeviates = map[string]string{
		"put_metadata_at_the_limit": "the limit for metadata is slightly below 2 KiB",
		"probe":                     unconditional, "if_absent_empty": unconditional, "if_absent_other": unconditional, "if_absent_other_large": unconditional,
		"if_absent_keeps_metadata": unconditional, "if_absent_16_at_once": unconditional, "if_absent_16_the_same": inPlace,
		"get_while_replaced": inPlace, "put_replaces_concurrently": inPlace,
	}
)

const (
	unconditional = "the server ignores If-None-Match"
	inPlace       = "the server overwrites an object in place"
)

// TestRealStores runs the store contract and the life cycle of a volume against the servers that
// `make test-stores` installs.
func TestRealStores(t *testing.T) {
	for _, c := range []struct {
		name      string
		start     func(*testing.T) *realstores.Server
		versioned bool
		deviates  map[string]string
	}{
		{"minio", realstores.MinIO, false, minioDeviates},
		{"minio-versioned", realstores.MinIO, true, minioDeviates},
		{"seaweedfs", realstores.SeaweedFS, false, seaweedDeviates},
		{"seaweedfs-versioned", realstores.SeaweedFS, true, seaweedDeviates},
		{"ceph", realstores.Ceph, false, cephDeviates},
		{"ceph-versioned", realstores.Ceph, true, cephVersionedDeviates},
		{"rclone", realstores.Rclone, false, rcloneDeviates},
	} {
		t.Run(c.name, func(t *testing.T) {
			server := c.start(t)
			probed := openBucket(t, server, server.Bucket(t, c.versioned))
			_, err := objstore.Probe(t.Context(), probed, "")
			must(t, err)
			open := func(t testing.TB) objstore.Store {
				if how, ok := c.deviates[path.Base(t.Name())]; ok {
					t.Skip("a known deviation: " + how)
				}
				store := openBucket(t, server, server.Bucket(t, c.versioned))
				store.LearnFrom(probed) // as a mount, which probes first
				return store
			}
			storetest.Run(t, "contract", open)
			t.Run("deleted", func(t *testing.T) { listsBehindDeletedKeys(t, open(t)) })
			t.Run("cycle", func(t *testing.T) { cycle(t, server, server.Bucket(t, c.versioned)) })
		})
	}
}

func openBucket(t testing.TB, server *realstores.Server, bucket string) *s3.Store {
	store, err := s3.New(t.Context(), location.S3{
		Bucket: bucket, Endpoint: server.Endpoint, Region: realstores.Region, AccessKey: realstores.AccessKey, SecretKey: realstores.SecretKey,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}

func keysIn(t *testing.T, store objstore.Store) (keys []string) {
	must(t, objstore.EachPage(t.Context(), store, "", func(page []objstore.Info) error {
		for _, o := range page {
			keys = append(keys, o.Key)
		}
		return nil
	}))
	return keys
}

// listsBehindDeletedKeys deletes more than a page of keys, as retention does at the start of a log.
func listsBehindDeletedKeys(t *testing.T, store objstore.Store) {
	var keys []string
	for i := range objstore.PageSize + 20 {
		keys = append(keys, fmt.Sprintf("p/%04d", i))
		must(t, storetest.ErrOf(store.Put(t.Context(), keys[i], objstore.BytesBody(nil), objstore.PutOptions{})))
	}
	must(t, store.Delete(t.Context(), keys[:objstore.PageSize+10]...))
	if got := keysIn(t, store); !slices.Equal(got, keys[objstore.PageSize+10:]) {
		t.Errorf("got %q", got)
	}
}

func useServer(t *testing.T, server *realstores.Server) {
	t.Setenv("TIERFS_STORE_S3_ENDPOINT", server.Endpoint)
	t.Setenv("TIERFS_STORE_S3_REGION", realstores.Region)
	t.Setenv("AWS_ACCESS_KEY_ID", realstores.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", realstores.SecretKey)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

// cycle uploads, evicts, reads, restores and garbage-collects a volume. The directory of one
// partition is a prefix of the other's, which some stores list in another order.
func cycle(t *testing.T, server *realstores.Server, bucket string) {
	useServer(t, server)
	url := "s3://" + bucket + "/kafka"
	w := newClusterWorld(t, 1, "txn-1", "txn-1-0")
	w.must("probe", url)
	w.mount("--store", url, "--store-volume", "broker")
	w.must("evict", "--all", w.backingDir)
	w.stop() // writes the manifests
	w.mount("--store", url, "--store-volume", "broker")
	w.readBack()
	w.must("check", w.backingDir)
	if s := w.status(); s.Segments["remote"] != 9 {
		t.Errorf("segments: %v, problems: %+v", s.Segments, s.Problems)
	}
	w.stop()

	restored := &world{t: t, backingDir: w.backingDir + "-restored", store: w.store, logs: map[string][]byte{}}
	active := slices.Max(slices.Collect(maps.Keys(w.logs)))
	for name, log := range w.logs {
		for _, partition := range []string{"orders-0", "txn-1", "txn-1-0"} {
			if name != active {
				restored.logs[strings.Replace(name, "orders-0", partition, 1)] = log
			}
		}
	}
	must(t, os.Mkdir(restored.backingDir, 0o755))
	t.Cleanup(restored.detach)
	w.must("restore", "--from", url, "--gaps", "cut", restored.backingDir) // accepts that the active segments are lost
	restored.mount("--store", url, "--store-volume", "broker")
	restored.readBack()
	restored.stop()

	w.must("gc", "--from", url, "broker")
	collect(t, openBucket(t, server, bucket))
}

// collect deletes the volume as `tierfs gc --yes` does, but without the minutes for which that
// command waits before it deletes shared objects.
func collect(t *testing.T, store objstore.Store) {
	plan, err := gc.Prepare(t.Context(), gc.Options{Store: bucket.Plain(store), Prefix: "kafka", SharePrefix: "kafka", Wait: time.Second}, gc.Target{Volume: "broker"})
	must(t, err)
	must(t, plan.Refusal)
	_, err = plan.Run(t.Context())
	must(t, err)
	if left := keysIn(t, store); len(left) > 0 {
		t.Errorf("left in the bucket: %q", left)
	}
}

// minimumPolicy is the policy of docs/reference/stores.md, for all buckets.
const minimumPolicy = `{"Version": "2012-10-17", "Statement": [
	{"Effect": "Allow", "Action": ["s3:ListBucket", "s3:PutObject", "s3:GetObject", "s3:DeleteObject"], "Resource": "arn:aws:s3:::*"}]}`

func setRule(t *testing.T, server *realstores.Server, bucket, action string) {
	server.Do(t, http.MethodPut, "/"+bucket+"?lifecycle",
		"<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter></Filter>"+action+"</Rule></LifecycleConfiguration>")
}

func TestRealStoresLifecycle(t *testing.T) {
	server := realstores.MinIO(t)
	useServer(t, server)
	for name, readable := range map[string]bool{"all permissions": true, "minimum permissions": false} {
		t.Run(name, func(t *testing.T) {
			if !readable {
				for _, variable := range server.Restricted(t, minimumPolicy) {
					key, value, _ := strings.Cut(variable, "=")
					t.Setenv(key, value)
				}
			}
			bucket := server.Bucket(t, false)
			expire := func(days int) {
				if days == 0 {
					server.Do(t, http.MethodDelete, "/"+bucket+"?lifecycle", "")
					return
				}
				setRule(t, server, bucket, fmt.Sprintf("<Expiration><Days>%d</Days></Expiration>", days))
			}
			followLifecycleRule(t, ruledBucket{flags: []string{"--store", "s3://" + bucket + "/kafka"}, readable: readable, expire: expire})
		})
	}
	t.Run("the warning about versioning ends", func(t *testing.T) {
		w, bucket := newWorld(t, 1), server.Bucket(t, true)
		before := w.must("probe", "s3://"+bucket+"/kafka")
		setRule(t, server, bucket, "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>")
		after := w.must("probe", "s3://"+bucket+"/kafka")
		if !strings.Contains(before, "versioned") || strings.Contains(after, "warning") {
			t.Errorf("without the rule:\n%swith the rule:\n%s", before, after)
		}
	})
}
