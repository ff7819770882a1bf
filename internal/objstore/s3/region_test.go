package s3_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/fakeamazon"
)

// withoutRegion returns a bucket in eu-west-1, and settings and an environment that do not say so.
func withoutRegion(t *testing.T) (*fakeamazon.Server, location.S3) {
	bareEnvironment(t)
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	amazon := fakeamazon.Start(t, "eu-west-1")
	return amazon, location.S3{Bucket: s3test.Bucket, Proxy: amazon.Proxy, CAFile: amazon.CAFile, AccessKey: "a", SecretKey: "s"}
}

func TestRegionLookup(t *testing.T) {
	for _, status := range []int64{200, 301, 307, 400, 403} {
		amazon, cfg := withoutRegion(t)
		amazon.LookupStatus.Store(status)

		_, err := objstore.Probe(t.Context(), open(t, cfg), "p")
		if n := amazon.Lookups.Load(); err != nil || n != 1 {
			t.Errorf("status %d: %d lookups, %v", status, n, err)
		}
	}
}

// A failed lookup names the setting, and the next call repeats it.
func TestRegionLookupFails(t *testing.T) {
	amazon, cfg := withoutRegion(t)
	s := open(t, cfg)
	for status, want := range map[int64]error{404: objstore.ErrConfig, 405: objstore.ErrConfig, 429: objstore.ErrThrottled, 500: objstore.ErrTransient} {
		amazon.LookupStatus.Store(status)
		_, err := s.Head(t.Context(), "k")
		wantErr(t, err, want)
		checkLine(t, err, "store.s3.region")
	}

	amazon.LookupStatus.Store(403)
	wantErr(t, putOne(t, s), nil)
}

func TestRegionLookupIsNotNeeded(t *testing.T) {
	for _, variable := range []string{"AWS_REGION", "AWS_ENDPOINT_URL"} {
		amazon, cfg := withoutRegion(t)
		value := "eu-west-1"
		if variable == "AWS_ENDPOINT_URL" {
			value = "https://other.s3.eu-west-1.amazonaws.com"
		}
		t.Setenv(variable, value)

		wantErr(t, putOne(t, open(t, cfg)), nil)
		if n := amazon.Lookups.Load(); n != 0 {
			t.Errorf("%d lookups with %s", n, variable)
		}
	}
}

// An instance role and STS, both imitated on loopback, work without a region.
func TestRegionLookupWithRoles(t *testing.T) {
	for name, from := range map[string]func(*vault, *testing.T) func(){"instance": (*vault).metadata, "web_identity": (*vault).webIdentity} {
		t.Run(name, func(t *testing.T) {
			_, cfg := withoutRegion(t)
			cfg.AccessKey, cfg.SecretKey = "", ""
			from(&vault{}, t)
			wantErr(t, putOne(t, open(t, cfg)), nil)
		})
	}
}
