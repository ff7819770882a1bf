package gcs_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

func TestKeepsDeleted(t *testing.T) {
	type m = map[string]any
	in := func(days int64) string { return time.Now().Add(objstore.Days(days)).Format(time.RFC3339) }
	versioned := func(condition m) m {
		return m{"versioning": m{"enabled": true}, "lifecycle": m{"rule": []m{{"action": m{"type": "Delete"}, "condition": condition}}}}
	}
	softDelete := func(bucket m) m {
		bucket["softDeletePolicy"] = m{"retentionDurationSeconds": "604800"}
		return bucket
	}
	const never = -1
	for name, c := range map[string]struct {
		bucket            m
		version, softened m // an object of each listing; without a soft-deleted one, that listing is refused
		days              []int
	}{
		"as created":           {bucket: m{"metageneration": "1"}},
		"changed long ago":     {bucket: m{"updated": in(-91)}, version: m{}},
		"changed recently":     {bucket: m{"updated": in(-10)}, days: []int{80}},
		"soft delete was on":   {bucket: m{}, softened: m{"hardDeleteTime": in(6)}, days: []int{6}},
		"soft delete":          {bucket: softDelete(m{}), softened: m{"hardDeleteTime": in(2)}, days: []int{7}},
		"a shortened duration": {bucket: softDelete(m{}), softened: m{"hardDeleteTime": in(30)}, days: []int{30}},
		"versioning was on":    {bucket: m{"updated": in(-91)}, version: m{"timeDeleted": in(-100)}, days: []int{never}},
		"a rule":               {bucket: versioned(m{"daysSinceNoncurrentTime": 3}), softened: m{}, days: []int{5}},
		"a rule, soft delete":  {bucket: softDelete(versioned(m{"isLive": false, "age": 4})), softened: m{}, days: []int{6, 13}},
		"a rule with a date":   {bucket: versioned(m{"noncurrentTimeBefore": "2020-01-01"}), softened: m{}, days: []int{never}},
		"a custom time":        {bucket: versioned(m{"isLive": false, "daysSinceCustomTime": 1}), softened: m{}, days: []int{never}},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				response := c.bucket
				switch q := r.URL.Query(); {
				case q.Has("prefix") && !q.Has("pageToken") && q.Has("versions"):
					response = m{"nextPageToken": "2"}
				case q.Has("versions"):
					response = m{"items": []m{c.version}}
				case q.Has("softDeleted") && c.softened == nil:
					gcstest.Refuse(w, 400, "invalid", "Soft delete policy is required to list soft-deleted versions")
					return
				case q.Has("softDeleted"):
					response = m{"items": []m{c.softened}}
				}
				response["kind"] = "storage#resource"
				json.NewEncoder(w).Encode(response)
			}))
			defer srv.Close()

			kept, err := open(t, location.GCS{Bucket: "b", Endpoint: srv.URL}).KeepsDeleted(t.Context(), "p")
			var days []int
			for _, k := range kept {
				days = append(days, max(never, int(time.Until(k.Until).Round(objstore.Day)/objstore.Day)))
			}
			if err != nil || !slices.Equal(days, c.days) {
				t.Errorf("%v, %v; want the days %v", kept, err, c.days)
			}
		})
	}
}
