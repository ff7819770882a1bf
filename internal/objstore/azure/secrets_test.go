package azure_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	azlog "github.com/Azure/azure-sdk-for-go/sdk/azcore/log"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// The key, tokens and the credentials for tokens never appear in our errors, our log or the SDK's
// log, which an operator can enable. Our own output also omits request signatures.
func TestSecrets(t *testing.T) {
	var mu sync.Mutex
	var ours, theirs strings.Builder
	var signatures []string
	azlog.SetListener(func(e azlog.Event, s string) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(&theirs, "%s: %s\n", e, s)
	})
	defer azlog.SetListener(nil)
	var log bytes.Buffer
	withLog := func(c *location.Azure) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) }
	refuses := func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		signatures = append(signatures, strings.TrimPrefix(r.Header.Get("Authorization"), "SharedKey account:"))
		mu.Unlock()
		w.Header().Set("x-ms-error-code", "AuthenticationFailed")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AuthenticationFailed</Code><Message>The MAC signature found in the HTTP request is not the same.</Message>"+
			"<AuthenticationErrorDetail>The signature %s is wrong</AuthenticationErrorDetail></Error>", r.Header.Get("Authorization"))
	}
	var i identity
	i.refuse.Store(1000)
	for _, s := range []*azure.Store{fake(t, refuses, withLog), i.start(t, withLog)} {
		for _, op := range operations() {
			err := op(t.Context(), s)
			wantErr(t, err, objstore.ErrAuth)
			fmt.Fprintf(&ours, "%v %+v %#v\n", err, err, err)
		}
		fmt.Fprintf(&ours, "%v %s\n", s, log.String())
	}
	mu.Lock()
	defer mu.Unlock()
	if len(signatures) < 5 || theirs.Len() < 1000 {
		t.Fatalf("%d signatures, %d bytes said by the SDK", len(signatures), theirs.Len())
	}
	for _, secret := range append(signatures, wrongKey, "very-secret") {
		if strings.Contains(ours.String(), secret) {
			t.Errorf("%q in %s", secret, ours.String())
		}
	}
	for _, secret := range []string{wrongKey, "very-secret"} {
		if strings.Contains(theirs.String(), secret) {
			t.Errorf("%q in the SDK's log", secret)
		}
	}
}
