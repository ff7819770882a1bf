package azure_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

func TestKeepsDeleted(t *testing.T) {
	const (
		never    = -1
		off      = "<Enabled>false</Enabled>"
		on       = "<Enabled>true</Enabled><Days>7</Days>"
		previous = "<VersionId>1</VersionId>"
		deleted  = "<Deleted>true</Deleted><Properties><RemainingRetentionDays>20</RemainingRetentionDays></Properties>"
	)
	for name, c := range map[string]struct {
		policy, blob string
		days         []int
		lacks        string
	}{
		"nothing":            {off, previous + "<IsCurrentVersion>true</IsCurrentVersion>", nil, ""},
		"soft delete":        {on, "", []int{7}, ""},
		"soft delete was on": {off, deleted, []int{21}, ""},
		"a deleted version":  {on, previous + deleted, []int{21}, ""},
		"a previous version": {off, previous, []int{never}, ""},
		"a snapshot":         {off, "<Snapshot>1</Snapshot>", []int{never}, ""},
		"the data role":      {"", "", nil, "blobServices/read"},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch q := r.URL.Query(); {
				case q.Has("marker"):
					fmt.Fprint(w, "<EnumerationResults><Blobs><Blob><Name>p/k</Name>"+c.blob+"</Blob></Blobs></EnumerationResults>")
				case q.Get("comp") == "list":
					fmt.Fprint(w, "<EnumerationResults><Blobs/><NextMarker>2</NextMarker></EnumerationResults>")
				case c.policy == "":
					errorHandler(403, "AuthorizationPermissionMismatch")(w, r)
				default:
					fmt.Fprint(w, "<StorageServiceProperties><DeleteRetentionPolicy>"+c.policy+"</DeleteRetentionPolicy></StorageServiceProperties>")
				}
			}))
			defer srv.Close()

			s := open(t, location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey})
			kept, err := s.KeepsDeleted(t.Context(), "p")
			var days []int
			for _, k := range kept {
				days = append(days, max(never, int(time.Until(k.Until).Round(objstore.Day)/objstore.Day)))
			}
			if !slices.Equal(days, c.days) || (err == nil) != (c.lacks == "") || !strings.Contains(fmt.Sprint(err), c.lacks) {
				t.Errorf("%v, %v; want the days %v", kept, err, c.days)
			}
		})
	}
}
