package gcs_test

import (
	"encoding/json"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// receivedUpload is an upload as a server parses it.
type receivedUpload struct {
	Request      string
	ContentTypes []string // of the request and of its parts
	Resource     map[string]any
	Media        string
	HasLength    bool
	Complete     bool // set if the final boundary has arrived
}

func receive(r *http.Request) receivedUpload {
	kind, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	u := receivedUpload{Request: r.Method + " " + r.RequestURI, ContentTypes: []string{kind}, HasLength: r.ContentLength > 0}

	parts := multipart.NewReader(r.Body, params["boundary"])
	for {
		part, err := parts.NextPart()
		if err != nil {
			u.Complete = err == io.EOF
			return u
		}

		u.ContentTypes = append(u.ContentTypes, part.Header.Get("Content-Type"))
		content, _ := io.ReadAll(part) // NextPart reports a truncation
		if u.Resource == nil {
			_ = json.Unmarshal(content, &u.Resource) // the comparison shows a failure
		} else {
			u.Media = string(content)
		}
	}
}

// Our upload is that of Google's client, with the metadata of 0.6.0, but has a length. If the client
// gains a length and stops completing failed uploads, Put can use it.
func TestUploadOfGoogleClient(t *testing.T) {
	const key, content, contentType = "d/a b+ü.log", "123456789", "application/octet-stream"
	received := make(chan receivedUpload, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received <- receive(r)
		okHandler(`{"kind":"storage#object","name":"`+key+`","size":"9"}`)(w, r)
	}))
	defer srv.Close()

	google, err := storage.NewService(t.Context(), option.WithEndpoint(srv.URL), option.WithHTTPClient(srv.Client()))
	wantErr(t, err, nil)
	insert := func(media io.Reader) error {
		call := google.Objects.Insert("b", &storage.Object{
			Name: key, ContentType: contentType, StorageClass: "NEARLINE", Crc32c: "4waSgw==",
			Metadata: map[string]string{"start": "42", "tierfs-crc": "ae8b14860a799888e3069283"},
		})
		call.Media(media, googleapi.ChunkSize(0), googleapi.ContentType(contentType))
		_, err := call.Name(key).IfGenerationMatch(0).Context(t.Context()).Do()
		return err
	}

	s := open(t, location.GCS{Bucket: "b", Endpoint: srv.URL})
	opts := objstore.PutOptions{IfAbsent: true, StorageClass: "NEARLINE", Metadata: map[string]string{"start": "42"}}
	wantErr(t, storetest.ErrOf(s.Put(t.Context(), key, objstore.BytesBody([]byte(content)), opts)), nil)
	want := <-received
	want.HasLength = false

	wantErr(t, insert(strings.NewReader(content)), nil)
	if diff := cmp.Diff(want, <-received); diff != "" {
		t.Errorf("-ours +Google's:\n%s", diff)
	}

	failing := io.MultiReader(strings.NewReader(content[:4]), iotest.ErrReader(errors.New("disk failed")))
	_ = insert(failing) // only the request matters
	if got := <-received; !got.Complete || got.Media != content[:4] {
		t.Errorf("after a failure of the source: %+v", got)
	}
}

// Google's client leaves times undecoded and entries nil. A malformed object fails the listing.
func TestMalformedObject(t *testing.T) {
	for _, item := range []string{`null`, `{"name":"k","timeCreated":"yesterday"}`, `{"name":"k","size":"many"}`} {
		srv := httptest.NewServer(okHandler(`{"kind":"storage#objects","items":[` + item + `]}`))
		t.Cleanup(srv.Close)

		_, err := open(t, location.GCS{Bucket: "b", Endpoint: srv.URL}).List(t.Context(), "", "", objstore.ListOptions{})
		wantErr(t, err, objstore.ErrConfig)
	}
}

// The endpoint stays a valid URL, without which Google's client would panic.
func TestEndpointWithZone(t *testing.T) {
	const endpoint = "http://[::1%25lo]:9000"
	if s := open(t, location.GCS{Bucket: "b", Endpoint: endpoint + "/"}); !strings.HasSuffix(s.String(), endpoint) {
		t.Error(s)
	}
}
