package s3_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// The response to a PUT verifies an upload only if the store enforces checksums and has returned
// the body's checksum. Otherwise the client queries the object, and reads it back unless the store
// then returns its checksum.
func TestConfirm(t *testing.T) {
	b := body(7, 1<<10)
	const header = "X-Amz-Checksum-Crc64nvme"
	enforced := objstore.Features{EnforcesChecksum: true}
	for name, c := range map[string]struct {
		answered uint64 // the checksum in the PUT response, or 0
		features objstore.Features
		always   bool
		want     []string
	}{
		"named":          {b.CRC64NVME, enforced, false, []string{"PUT"}},
		"another":        {b.CRC64NVME + 1, enforced, false, []string{"PUT", "HEAD"}},
		"none":           {0, enforced, false, []string{"PUT", "HEAD", "GET"}},
		"not compared":   {b.CRC64NVME, objstore.Features{}, false, []string{"PUT", "HEAD", "GET"}},
		"always checked": {b.CRC64NVME, enforced, true, []string{"PUT", "HEAD", "GET"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				got = append(got, r.Method)
				_, _ = io.Copy(io.Discard, r.Body)
				w.Header().Set("ETag", `"1"`)
				switch r.Method {
				case http.MethodPut:
					if c.answered != 0 {
						w.Header().Set(header, transport.EncodeCRC64(c.answered))
					}
				case http.MethodHead:
					w.Header().Set("Content-Length", strconv.FormatInt(b.Size, 10))
					if c.answered != 0 {
						w.Header().Set(header, transport.EncodeCRC64(b.CRC64NVME))
					}
				default:
					w.Header().Set("Content-Range", "bytes 0-1023/1024")
					w.WriteHeader(http.StatusPartialContent)
					_, _ = io.Copy(w, io.NewSectionReader(b.R, 0, b.Size))
				}
			}))
			defer srv.Close()
			s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
			if err := objstore.PutVerified(t.Context(), s, "k", b, objstore.PutOptions{}, c.features, c.always); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("requests %v, want %v", got, c.want)
			}
		})
	}
}
