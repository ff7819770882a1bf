package azure_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// putWithoutSDK sends a signed PUT.
func putWithoutSDK(t *testing.T, url, content string, headers map[string]string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("x-ms-version", "2023-11-03")
	req.Header.Set("x-ms-date", time.Now().UTC().Format(http.TimeFormat))
	for name, value := range headers {
		req.Header.Set(name, value)
	}

	key, err := base64.StdEncoding.DecodeString(azuretest.AccountKey)
	if err != nil {
		t.Fatal(err)
	}
	wire.Sign(req, azuretest.Account, key)

	if _, _, err := transport.Document(transport.Client(&http.Transport{DisableKeepAlives: true}), req); err != nil {
		t.Fatal(err)
	}
}

// releasedObject checks an object that was uploaded with the headers of 0.6.0.
func releasedObject(t *testing.T, srv *azuretest.Server) {
	const key, content = "d/a b+ü.log", "123456789"
	container := srv.Container(t)
	putWithoutSDK(t, srv.Endpoint+"/"+container+"/d%2Fa%20b+%C3%BC.log", content, map[string]string{
		"Content-Type":               "application/octet-stream",
		"X-Ms-Blob-Type":             "BlockBlob",
		"X-Ms-Content-Crc64":         "iJh5CoYUi64=",
		"X-Ms-Meta-Tierfs_crc64nvme": "ae8b14860a799888",
		"X-Ms-Meta-Start":            "42",
		"X-Ms-Meta-_9end":            "x",
	})

	s := open(t, config(srv, container))
	b := objstore.BytesBody([]byte(content))
	info, err := s.Head(t.Context(), key)
	wantErr(t, err, nil)
	if info.CRC64NVME != b.CRC64NVME || !maps.Equal(info.Metadata, map[string]string{"start": "42", "9end": "x"}) {
		t.Errorf("%+v", info)
	}
	wantErr(t, objstore.Verify(t.Context(), s, key, b, objstore.Features{ReturnsChecksum: true}, true), nil)
}

// softDelete checks that a server accepts the request for the service's properties. Inspect would
// hide a failure.
func softDelete(t *testing.T, srv *azuretest.Server) {
	s := open(t, config(srv, srv.Container(t)))
	for _, enabled := range []bool{true, false} {
		settings := fmt.Sprintf("<StorageServiceProperties><DeleteRetentionPolicy><Enabled>%t</Enabled>"+
			"<Days>7</Days></DeleteRetentionPolicy></StorageServiceProperties>", enabled)
		putWithoutSDK(t, srv.Endpoint+"/?restype=service&comp=properties", settings, nil)

		lines, _ := s.Inspect(t.Context(), "")
		warnings := strings.Join(lines, "\n")
		if strings.Contains(warnings, "7 days") != enabled {
			t.Errorf("enabled %v: %q", enabled, warnings)
		}
	}
}

// The SDK decodes these responses without an error, but they are not empty listings.
func TestForeignListing(t *testing.T) {
	for _, document := range []string{"", "<html>welcome</html>", "<Error><Code>InternalError</Code></Error>"} {
		s := fake(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, document) })

		_, err := s.List(t.Context(), "a/", "", objstore.ListOptions{})
		wantErr(t, err, objstore.ErrConfig)
		_, err = s.List(t.Context(), "a/", "", objstore.ListOptions{Delimited: true})
		wantErr(t, err, objstore.ErrConfig)
	}
}

// The error says what the SDK could not decode.
func TestMalformedListing(t *testing.T) {
	s := fake(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<EnumerationResults><Blobs><Blob><Name>a</Name>
			<Properties><Content-Length>seven</Content-Length></Properties></Blob></Blobs></EnumerationResults>`)
	})

	_, err := s.List(t.Context(), "", "", objstore.ListOptions{})
	wantErr(t, err, objstore.ErrConfig)
	if !strings.Contains(fmt.Sprint(err), `"seven"`) {
		t.Errorf("the cause is missing: %v", err)
	}
}

// The SDK dereferences the text of an encoded name without a check, which must not panic.
func TestEmptyEncodedName(t *testing.T) {
	s := fake(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<EnumerationResults><Blobs><Blob><Name Encoded="true"/></Blob>
			<BlobPrefix><Name Encoded="true"/></BlobPrefix></Blobs></EnumerationResults>`)
	})

	for _, delimited := range []bool{false, true} {
		page, _ := s.List(t.Context(), "a/", "", objstore.ListOptions{Delimited: delimited}) // an error would be acceptable too
		if len(page.Objects) > 0 {
			t.Errorf("%+v", page)
		}
	}
}

// The service starts a listing with a byte-order mark, and encodes names that XML cannot represent.
func TestListingAsSent(t *testing.T) {
	s := fake(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "\ufeff"+`<?xml version="1.0" encoding="utf-8"?><EnumerationResults><Blobs>
			<Blob><Name>a%20b+</Name><Properties><Last-Modified>Sun, 20 Dec 2026 04:00:00 GMT</Last-Modified>
			<Content-Length>7</Content-Length><Content-CRC64 /><Content-MD5 /></Properties><OrMetadata /></Blob>
			<Blob><Name Encoded="true">b%EF%BF%BF</Name></Blob>
			</Blobs><NextMarker /></EnumerationResults>`)
	})

	page, err := s.List(t.Context(), "", "", objstore.ListOptions{})
	if err != nil || page.More || len(page.Objects) != 2 {
		t.Fatalf("%+v, %v", page, err)
	}
	if o := page.Objects[0]; o.Key != "a%20b+" || o.Size != 7 || o.Modified.Unix() != 1797739200 {
		t.Errorf("%+v", o)
	}
	if o := page.Objects[1]; o.Key != "b\uffff" || !o.Modified.IsZero() {
		t.Errorf("%+v", o)
	}
}

// Only a response that repeats the body's checksum saves the verification of an upload.
func TestConfirmedPut(t *testing.T) {
	for checksum, want := range map[string]error{
		"iJh5CoYUi64=": nil,
		"AAAAAAAAAAA=": objstore.ErrNotFound,
		"":             objstore.ErrNotFound,
	} {
		s := fake(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				errorHandler(404, "BlobNotFound")(w, r)
				return
			}
			io.Copy(io.Discard, r.Body)
			w.Header().Set("x-ms-content-crc64", checksum)
			w.WriteHeader(http.StatusCreated)
		})

		b := objstore.BytesBody([]byte("123456789"))
		enforced := objstore.Features{EnforcesChecksum: true}
		wantErr(t, objstore.PutVerified(t.Context(), s, "k", b, objstore.PutOptions{}, enforced, false), want)
	}
}
