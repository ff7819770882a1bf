package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// TestProbeReportsMissingFeatures checks that probe reports the features that a store lacks and the permissions that
// the credentials lack.
func TestProbeReportsMissingFeatures(t *testing.T) {
	store := s3test.StartMemory(t, s3test.Kind{RefusesChecksums: true, Refusal: s3test.Backblaze, IgnoresMD5: true})
	args := []string{"probe", "s3://" + s3test.Bucket + "/p", "--store-s3-endpoint", store.URL, "--store-s3-access-key", "a"}
	env := []string{"TIERFS_STORE_S3_SECRET_KEY=hush"}
	out, err := runHere(t, env, args...)
	if err != nil || !strings.Contains(out, "enforces checksums  no") {
		t.Errorf("%v\n%s", err, out)
	}
	store.Allow("s3:ListBucket", "s3:GetObject")
	out, err = runHere(t, env, args...)
	if err == nil || !strings.Contains(err.Error(), "s3:PutObject") || !strings.Contains(err.Error(), "s3:DeleteObject") {
		t.Errorf("%v\n%s", err, out)
	}
}
