package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// An operator runs the command to get records back, and follows what it prints.
func TestHistoryAdvisesNoDestruction(t *testing.T) {
	b := catalogtest.New(t)
	for name, age := range map[string]time.Duration{"running": 0, "lost": time.Hour} {
		r := b.Replica(name, 1+int(age.Hours()), age)
		r.Log("orders-0").Upload(0, 10, 20).Remove(10, 5*time.Hour)
		r.PutManifests()
	}

	destructive := regexp.MustCompile(`"0 s|tierfs gc|delete-records|remove (it|the)`)
	for _, format := range []string{"--json=false", "--json"} {
		out, err := runHere(t, nil, append([]string{"topics", "--history", format}, directoryStore(t, b)...)...)
		if err != nil || destructive.MatchString(out) || !strings.Contains(out, "backup.history keeps") {
			t.Errorf("%v:\n%s", err, out)
		}
	}
}

// bucketWithSettings copies a bucket to an S3 server, and returns the flags that name it. settings
// has the response for each query parameter, or the code of an error.
func bucketWithSettings(t *testing.T, b *catalogtest.Bucket, settings map[string]string) []string {
	memory := s3test.StartMemory(t, s3test.Kind{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for parameter, response := range settings {
			if !r.URL.Query().Has(parameter) {
				continue
			}
			if !strings.HasPrefix(response, "<") {
				w.WriteHeader(http.StatusForbidden)
				response = "<Error><Code>" + response + "</Code></Error>"
			}
			fmt.Fprint(w, response)
			return
		}
		memory.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)

	store, err := s3.New(t.Context(), location.S3{Bucket: "bucket", Endpoint: srv.URL, Region: "r", AccessKey: "a", SecretKey: "s"})
	must(t, err)
	defer store.Close()
	for _, key := range b.Keys() {
		content, _ := b.Bytes(key)
		_, err := store.Put(t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{})
		must(t, err)
	}
	return []string{"--from", "s3://bucket/" + catalogtest.Prefix, "--store-s3-endpoint", srv.URL, "--store-s3-region", "r"}
}

func TestErasureAccountsForTheBucket(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 5, 10)
	r.PutManifests()

	const (
		enabled   = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
		suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"
		noRules   = "NoSuchLifecycleConfiguration"
		noLock    = "ObjectLockConfigurationNotFoundError"
		denied    = "AccessDenied"
		lock      = "<ObjectLockConfiguration><Rule><DefaultRetention><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
	)
	rule := func(filter string) string {
		return "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter>" + filter + "</Filter><NoncurrentVersionExpiration>" +
			"<NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
	}
	version := func(latest bool) string {
		return fmt.Sprintf("<ListVersionsResult><Version><Key>k</Key><IsLatest>%t</IsLatest></Version></ListVersionsResult>", latest)
	}
	const now, unknown = 0, -1
	for name, tc := range map[string]struct {
		versioning, lifecycle, lock, versions string
		days                                  int
		says                                  string
	}{
		"never versioned":        {"<VersioningConfiguration/>", denied, denied, denied, now, ""},
		"a rule":                 {enabled, rule(""), noLock, denied, 5, "noncurrent versions"},
		"a rule and a lock":      {enabled, rule(""), lock, denied, 32, "noncurrent versions"},
		"no rule":                {enabled, noRules, noLock, version(false), unknown, "no lifecycle rule"},
		"only large objects":     {enabled, rule("<ObjectSizeGreaterThan>9</ObjectSizeGreaterThan>"), noLock, version(false), unknown, "no lifecycle rule"},
		"another prefix":         {enabled, rule("<Prefix>other/</Prefix>"), noLock, version(false), unknown, "no lifecycle rule"},
		"suspended":              {suspended, noRules, noLock, version(false), unknown, "noncurrent versions"},
		"suspended, with a rule": {suspended, rule(""), noLock, version(false), 5, "noncurrent versions"},
		"suspended and emptied":  {suspended, noRules, noLock, version(true), now, ""},
		"unread versioning":      {denied, denied, denied, denied, unknown, "s3:GetBucketVersioning"},
		"unread rules":           {enabled, denied, noLock, denied, unknown, "s3:GetLifecycleConfiguration"},
		"unread lock":            {enabled, rule(""), denied, denied, unknown, "s3:GetBucketObjectLockConfiguration"},
		"unread versions":        {suspended, noRules, noLock, denied, unknown, "s3:ListBucketVersions"},
	} {
		t.Run(name, func(t *testing.T) {
			settings := map[string]string{"versioning": tc.versioning, "lifecycle": tc.lifecycle, "object-lock": tc.lock, "versions": tc.versions}
			args := append([]string{"topics", "--history"}, bucketWithSettings(t, b, settings)...)
			out, err := runHere(t, nil, append(args, "--json")...)
			must(t, err)
			var report struct {
				Topics []struct {
					History struct {
						Erasure struct {
							Before    time.Time
							Scheduled struct{ Before, At time.Time }
						}
					}
				}
			}
			must(t, json.Unmarshal([]byte(out), &report))

			e := report.Topics[0].History.Erasure
			days := int(time.Until(e.Scheduled.At).Round(objstore.Day) / objstore.Day)
			if e.Before.IsZero() == (tc.days == now) || e.Scheduled.Before.IsZero() == (tc.days > 0) || (tc.days > 0 && days != tc.days) {
				t.Errorf("the erasure is %+v", e)
			}
			text, err := runHere(t, nil, args...)
			if err != nil || !strings.Contains(text, tc.says) || strings.Contains(text, " unknown  ") != (tc.days == unknown) {
				t.Errorf("%v:\n%s", err, text)
			}
		})
	}
}
