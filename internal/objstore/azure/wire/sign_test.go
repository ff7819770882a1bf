package wire

import (
	"net/http"
	"strings"
	"testing"
)

// TestSign compares signatures with those of the official SDK, azblob 1.8.3, for the same requests.
func TestSign(t *testing.T) {
	for _, c := range []struct {
		method, url string
		length      int64
		headers     string // name, value, name, ...
		want        string
	}{
		{"PUT", "/c/d%2Fa%20b+%C3%BC.log", 10, "Content-Type application/octet-stream If-None-Match * x-ms-blob-type BlockBlob " +
			"x-ms-meta-a 1 x-ms-meta-tierfs_crc64nvme 1 x-ms-meta-tierfs9 1 x-ms-meta-_9end 1", "8Zzf/PzaKSrpePfPvXsFpIYFGIH/UVyIw6D8hCiTCb4="},
		{"GET", "/c?comp=list&prefix=a%20b%2F%2B&restype=container&startFrom=%C3%BC", 0, "", "+aoOgDYI/1CvUND3H3eUb/7aJhZeSuhUYnqBfO+B/NU="},
		{"GET", "/c/k", 0, "x-ms-range bytes=1-10", "TmYKddgbWZ/ZvWdnb1B5/G/7aSCoIoeRIA7tVfAAFn4="},
	} {
		req, err := http.NewRequest(c.method, "https://account.blob.core.windows.net"+c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.ContentLength = c.length
		req.Header.Set("x-ms-version", "2026-12-06")
		req.Header.Set("x-ms-date", "Sun, 20 Dec 2026 04:00:00 GMT")
		words := strings.Fields(c.headers)
		for i := 0; i < len(words); i += 2 {
			req.Header.Set(words[i], words[i+1])
		}
		Sign(req, "account", []byte("wrong-secret-wrong-secret-wrong-secret"))
		if got := req.Header.Get("Authorization"); got != "SharedKey account:"+c.want {
			t.Errorf("%s %s: %s, want %s", c.method, c.url, got, c.want)
		}
	}
}
