package proxytest

import (
	"errors"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// CheckPermissions checks that the permissions listed in a document are sufficient for a store, and that
// a probe names each missing permission. The proxy denies every request whose permission is not
// listed. need returns the permission that a request requires, and deny responds as the server
// would.
func (p *Proxy) CheckPermissions(t *testing.T, s objstore.Store, document string, name *regexp.Regexp, need func(*http.Request) string, deny http.HandlerFunc) {
	t.Helper()
	text, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}
	all := name.FindAllString(string(text), -1)
	probe := func(without string) error {
		p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
			if permission := need(r); permission == without || !slices.Contains(all, permission) {
				deny(w, r)
				return true
			}
			return false
		})
		_, err := objstore.Probe(t.Context(), s, "p")
		return err
	}
	if err := probe(""); err != nil || len(all) == 0 {
		t.Fatalf("with %q: %v", all, err)
	}
	for _, without := range all {
		for range 2 { // an object that the first probe could not delete must not affect the second
			err := probe(without)
			if !errors.Is(err, objstore.ErrAuth) {
				t.Fatalf("without %s: %v", without, err)
			}
			for _, permission := range all {
				if strings.Contains(err.Error(), permission) != (permission == without) {
					t.Errorf("without %s: %v", without, err)
				}
			}
		}
	}
	if err := probe(""); err != nil {
		t.Error(err)
	}
}
