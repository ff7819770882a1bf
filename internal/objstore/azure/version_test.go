package azure_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// A server that lags behind Azure accepts the API version, and the error of one that is older still
// names the header.
func TestAPIVersion(t *testing.T) {
	put := func(newest string) error {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("x-ms-version") <= newest {
				w.WriteHeader(http.StatusCreated)
				return
			}
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<Error><Code>InvalidHeaderValue</Code><Message>Not in the correct format.\nRequestId:1</Message>"+
				"<HeaderName>x-ms-version</HeaderName><HeaderValue>very-secret</HeaderValue></Error>")
		}))
		defer srv.Close()
		s := open(t, location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey})
		return storetest.ErrOf(s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}))
	}
	if err := put("2023-11-03"); err != nil {
		t.Error(err)
	}
	checkLine(t, put("2021-12-02"), "InvalidHeaderValue", "(header x-ms-version)")
}
