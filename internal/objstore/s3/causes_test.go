package s3_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

func errorDocument(code, message string) string {
	return fmt.Sprintf("<Error><Key>k</Key><Code>%s</Code><Message>%s</Message></Error>", code, message)
}

// serve returns a store whose requests go to h.
func serve(t *testing.T, class string, h http.HandlerFunc) *s3.Store {
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return open(t, location.S3{
		Bucket: s3test.Bucket, Endpoint: srv.URL, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey, StorageClass: class,
	})
}

// A limit is not taken for a missing permission, an outage, another dialect or a missing feature.
func TestLimits(t *testing.T) {
	for _, c := range []struct {
		status        int
		code, message string
		want          error
	}{
		{400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded", objstore.ErrFull},
		{507, "XMinioStorageFull", "Storage backend has reached its minimum free drive threshold.", objstore.ErrFull},
		{403, "QuotaExceeded", "", objstore.ErrFull},
		{403, "AccessDenied", "Cannot upload files, storage cap exceeded.", objstore.ErrFull},
		{400, "InvalidRequest", "Bucket quota exceeded: current=9, limit=8", objstore.ErrFull},
		{403, "AccessDenied", "Forbidden: Bucket size quota is reached, maximum total size of objects for this bucket: 8", objstore.ErrFull},
		{403, "AccessDenied", "Forbidden: Object quota is reached, maximum objects for this bucket: 8", objstore.ErrFull},
		{400, "MaxVersionsExceeded", "You've exceeded the limit on the number of versions", objstore.ErrVersionLimit},
	} {
		var puts atomic.Int64
		s := serve(t, "", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				puts.Add(1)
			}
			_, _ = io.Copy(io.Discard, r.Body)
			http.Error(w, errorDocument(c.code, c.message), c.status)
		})
		err := putOne(t, s)
		if !errors.Is(err, c.want) || objstore.Retryable(err) || objstore.Lacking(err) || puts.Load() != 1 {
			t.Errorf("%s: %d PUTs, %v", c.code, puts.Load(), err)
		}
		if _, err := s.List(t.Context(), "", "", objstore.ListOptions{}); errors.Is(err, objstore.ErrFull) {
			t.Errorf("%s: only a PUT needs space: %v", c.code, err)
		}
	}
}

// The response does not always name the action that a policy denies.
func TestDeniedDeletionNamesVersions(t *testing.T) {
	denied := errorDocument("AccessDenied", "Access Denied")
	for _, h := range []http.HandlerFunc{
		func(w http.ResponseWriter, _ *http.Request) { http.Error(w, denied, http.StatusForbidden) },
		func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "<DeleteResult>%s</DeleteResult>", denied)
		},
	} {
		err := serve(t, "", h).Delete(t.Context(), "k", "other")
		wantErr(t, err, objstore.ErrAuth)
		checkLine(t, err, "s3:DeleteObjectVersion")
	}
}

func TestProbeUsesStorageClass(t *testing.T) {
	m := s3test.StartMemory(t, s3test.Kind{})
	s := serve(t, "STANDARD_IA", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Storage-Class") == "STANDARD_IA" {
			_, _ = io.Copy(io.Discard, r.Body)
			errorHandler(400, "InvalidStorageClass")(w, r)
			return
		}
		m.ServeHTTP(w, r)
	})
	wantErr(t, putOne(t, s), nil) // only segments have the class

	_, err := objstore.Probe(t.Context(), s, "p")
	wantErr(t, err, objstore.ErrConfig)
	checkLine(t, err, "store.s3.storage_class")
}

func TestIntelligentTiering(t *testing.T) {
	configuration := func(status, filter string) string {
		return "<Result><IntelligentTieringConfiguration><Id>cold</Id><Status>" + status + "</Status>" + filter +
			"<Tiering><AccessTier>DEEP_ARCHIVE_ACCESS</AccessTier><Days>180</Days></Tiering>" +
			"<Tiering><AccessTier>ARCHIVE_ACCESS</AccessTier><Days>90</Days></Tiering></IntelligentTieringConfiguration></Result>"
	}
	const (
		tiering    = "INTELLIGENT_TIERING"
		expiry     = "<Status>Enabled</Status><Expiration><Days>900</Days></Expiration>"
		transition = expiry + "<Transition><Days>1</Days><StorageClass>" + tiering + "</StorageClass></Transition>"
	)
	all := configuration("Enabled", "")
	for name, c := range map[string]struct{ class, lifecycle, configuration, want string }{
		"configured class": {tiering, expiry, all, "archives"},
		"transition":       {"STANDARD", transition, all, "archives"},
		"default class":    {"", expiry, all, "may archive"},
		"other class":      {"STANDARD", expiry, all, ""},
		"disabled":         {tiering, expiry, configuration("Disabled", ""), ""},
		"other prefix":     {tiering, expiry, configuration("Enabled", "<Filter><Prefix>logs/</Prefix></Filter>"), ""},
		"tagged":           {tiering, expiry, configuration("Enabled", "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>"), ""},
		"denied":           {tiering, expiry, "", "not checked"},
		"denied, unused":   {"", expiry, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			bucket := rules(c.lifecycle)
			if c.configuration != "" {
				bucket["intelligent-tiering"] = c.configuration
			}
			s := serve(t, c.class, bucket.ServeHTTP)
			found, err := s.LifecycleRules(t.Context())
			if len(found) == 0 || found[0].Archive {
				t.Fatalf("the lifecycle rule is missing: %v, %v", found, err)
			}

			got := ""
			switch last := found[len(found)-1]; {
			case err != nil && strings.Contains(err.Error(), "s3:GetIntelligentTieringConfiguration"):
				got = "not checked"
			case err != nil:
				t.Fatal(err)
			case last.Touches("tierfs") && strings.HasSuffix(last.String(), "archive class after 90 days"):
				got = map[bool]string{false: "archives", true: "may archive"}[last.Conditional]
			}
			lines, _ := s.Inspect(t.Context(), "tierfs")
			warned := strings.Contains(strings.Join(lines, ""), "Intelligent-Tiering")
			if got != c.want || warned != strings.Contains(c.want, "archive") {
				t.Errorf("got %q from %v, want %q; warned: %v", got, found, c.want, warned)
			}
		})
	}
}
