package wire_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/wire"
)

// FuzzSums checks that parsed checksums round-trip.
func FuzzSums(f *testing.F) {
	f.Add("00112233445566778899aabb")
	f.Add("+0112233445566778899aabb")
	f.Add("")
	f.Fuzz(func(t *testing.T, v string) {
		const key = wire.SumsKey
		s, ok := wire.ParseSums(map[string]string{key: v})
		if !ok {
			return
		}
		if again := s.Metadata(nil)[key]; !strings.EqualFold(again, v) {
			t.Errorf("%q became %q", v, again)
		}
	})
}

// FuzzResponse checks that no foreign success response is mistaken for the store's, and that no error
// response is mistaken for a missing object or becomes more than one line.
func FuzzResponse(f *testing.F) {
	f.Add(404, `{"error":{"code":404,"message":"No such object: b/k","errors":[{"reason":"notFound"}]}}`)
	f.Add(200, `{"kind":"storage#objects","items":[]}`)
	f.Add(403, "<html>\r\n</html>")
	f.Add(412, `{"error":{"errors":[{"reason":"conditionNotMet"}]}}`)
	f.Fuzz(func(t *testing.T, status int, body string) {
		err := wire.CheckKind([]byte(body))
		var response struct{ Kind string }
		if err == nil && (json.Unmarshal([]byte(body), &response) != nil || !strings.HasPrefix(response.Kind, "storage#")) {
			t.Errorf("%q was taken for a response", body)
		}
		reason, message := wire.ParseError(body)
		if strings.ContainsAny(reason+message, "\r\n") {
			t.Errorf("%q and %q are not one line", reason, message)
		}
		if _, kind := wire.Classify(status, reason, message); kind == nil || errors.Is(kind, objstore.ErrNotFound) {
			t.Errorf("%d %s: %v", status, reason, kind)
		}
	})
}
