//go:build nightly

package main

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func TestMain(m *testing.M) {
	if url := os.Getenv(contractVariable); url != "" {
		contractMain(url)
	}
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each of these functions starts a local server, points the environment at it, and returns the URL
// of a bucket.

func localS3(t *testing.T) string {
	server := s3test.Start(t)
	t.Setenv("TIERFS_STORE_S3_ENDPOINT", server.Endpoint)
	t.Setenv("TIERFS_STORE_S3_REGION", s3test.Region)
	t.Setenv("TIERFS_STORE_S3_ACCESS_KEY", s3test.AccessKey)
	t.Setenv("TIERFS_STORE_S3_SECRET_KEY", s3test.SecretKey)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	return "s3://" + server.Bucket(t)
}

func localGCS(t *testing.T) string {
	server := gcstest.Start(t)
	server.LimitChanges()
	t.Setenv("TIERFS_STORE_GCS_ENDPOINT", server.Endpoint)
	return "gs://" + server.Bucket(nil)
}

func localAzure(t *testing.T) string {
	server := azuretest.Start(t)
	t.Setenv("TIERFS_STORE_AZURE_ENDPOINT", server.Endpoint)
	t.Setenv("TIERFS_STORE_AZURE_ACCOUNT_KEY", azuretest.AccountKey)
	return "az://" + azuretest.Account + "/" + server.Container(t)
}

// watchBucket puts an object into a bucket, and checks at the end of the test that the bucket has
// that object and no other.
func watchBucket(t *testing.T, url string) {
	flags, err := config.StoreURL(url, "STORE")
	check(t, err)
	c, err := config.Load(config.Input{File: os.DevNull, Env: os.Environ(), Flags: flags})
	check(t, err)
	store, _, err := storeconn.Open(t.Context(), c, storeconn.NoVolume, slog.New(slog.DiscardHandler))
	check(t, err)

	const key = "kafka/tierfs-test-other/object"
	check(t, storetest.ErrOf(store.Put(t.Context(), key, objstore.BytesBody([]byte("x")), objstore.PutOptions{})))
	t.Cleanup(func() {
		page, err := store.List(context.Background(), "", "", objstore.ListOptions{})
		check(t, errors.Join(err, storeconn.Close(store)))
		if len(page.Objects) != 1 || page.Objects[0].Key != key {
			t.Errorf("the bucket has %v", page.Objects)
		}
	})
}

func TestLocalServers(t *testing.T) {
	for name, start := range map[string]func(*testing.T) string{"s3": localS3, "gcs": localGCS, "azure": localAzure} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			watchBucket(t, url)

			var out bytes.Buffer
			err := run(t.Context(), url+"/kafka", &out)
			t.Log(&out)
			check(t, err)
			if !strings.Contains(out.String(), "ok    attach") {
				t.Error("the run has not reached the attach")
			}
		})
	}
}

// interrupter cancels a run when the report has a text.
type interrupter struct {
	bytes.Buffer
	at     string
	cancel func()
}

func (i *interrupter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(i.at)) {
		i.cancel()
	}
	return i.Buffer.Write(p)
}

// A run that fails while a mount is uploading deletes its objects.
func TestInterrupted(t *testing.T) {
	url := localS3(t)
	watchBucket(t, url)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &interrupter{at: "ok    produce", cancel: cancel}
	err := run(ctx, url, out)
	if !errors.Is(err, errFailed) || !strings.Contains(out.String(), "FAIL  evict") || !strings.Contains(out.String(), "ok    delete") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

// A variable that could move the objects, or name the caller's Kafka, is refused before any upload.
func TestRefusedVariables(t *testing.T) {
	url := localS3(t)
	watchBucket(t, url)

	for name, value := range map[string]string{
		"TIERFS_STORE_PREFIX": "other", "TIERFS_STORE_SHARE_PREFIX": "other", "TIERFS_STORE_S3_BUCKET": "other", "TIERFS_STORE": url,
		"TIERFS_KAFKA_BOOTSTRAP_SERVERS": "127.0.0.1:1", "TIERFS_CONFIG": os.DevNull,
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if _, err := newScratch(t.Context(), url); err == nil || !strings.Contains(err.Error(), "unset "+name) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// The mounts and the contract get the URL, so it must name the prefix that is deleted.
func TestEscapedPrefix(t *testing.T) {
	s, err := newScratch(t.Context(), localS3(t)+"/a%2541")
	check(t, err)
	defer s.close()

	written, err := location.ParseURL(s.url)
	check(t, err)
	if written.Prefix != s.config.Store.Prefix {
		t.Errorf("the run writes below %s, and deletes below %s", written.Prefix, s.config.Store.Prefix)
	}
}
