package wire

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// signedHeaders lists the headers whose values appear in a signature without their names, in order.
// The empty entry stands for Date, which stays blank because x-ms-date replaces it.
var signedHeaders = []string{
	"Content-Encoding", "Content-Language", "Content-Length", "Content-MD5", "Content-Type", "",
	"If-Modified-Since", "If-Match", "If-None-Match", "If-Unmodified-Since", "Range",
}

// Sign signs a request with an account key. All other headers, including x-ms-date, must already be
// set. It is for requests that are made without the SDK, such as those of package azuretest.
func Sign(req *http.Request, account string, key []byte) {
	lines := []string{req.Method}
	for _, name := range signedHeaders {
		value := req.Header.Get(name)
		if name == "Content-Length" && req.ContentLength > 0 {
			value = fmt.Sprint(req.ContentLength)
		}
		lines = append(lines, value)
	}
	var own []string
	for name := range req.Header {
		if name = strings.ToLower(name); strings.HasPrefix(name, "x-ms-") {
			own = append(own, name)
		}
	}
	slices.SortFunc(own, func(a, b string) int { return cmp.Compare(sortKey(a), sortKey(b)) })
	for _, name := range own {
		lines = append(lines, name+":"+req.Header.Get(name))
	}
	lines = append(lines, "/"+account+req.URL.EscapedPath())
	query := req.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		lines = append(lines, strings.ToLower(name)+":"+strings.Join(query[name], ","))
	}
	h := hmac.New(sha256.New, key)
	_, _ = h.Write([]byte(strings.Join(lines, "\n"))) // writing to a hash cannot fail
	req.Header.Set("Authorization", "SharedKey "+account+":"+base64.StdEncoding.EncodeToString(h.Sum(nil)))
}

// sortKey returns the key by which the service sorts header names. The order is linguistic: dashes
// are ignored, and an underscore sorts before digits.
func sortKey(header string) string { return strings.NewReplacer("-", "", "_", "!").Replace(header) }
