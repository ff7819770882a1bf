package azure_test

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
)

// permissions checks that the documented data actions are sufficient, and that a probe names each
// missing one.
func permissions(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Endpoint[:len(srv.Endpoint)-len("/"+azuretest.Account)])
	s := through(t, p, srv)
	need := func(r *http.Request) string {
		action := map[string]string{http.MethodPut: "write", http.MethodDelete: "delete"}[r.Method]
		if action == "" {
			action = "read"
		}
		return "Microsoft.Storage/storageAccounts/blobServices/containers/blobs/" + action
	}
	p.CheckPermissions(t, s, "../../../docs/reference/stores.md", regexp.MustCompile(`Microsoft\.Storage/[A-Za-z/]+blobs/[a-z]+`), need, errorHandler(403, "AuthorizationPermissionMismatch"))
}
