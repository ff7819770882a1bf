package admin

import (
	"crypto/sha256"
	_ "embed" // for the page
	"encoding/base64"
	"net/http"
	"strings"
)

// page is the complete web page. It loads no external resources.
//
//go:embed page/page.html
var page string

// pagePolicy returns a Content-Security-Policy that allows only the page's own script and style,
// and requests only to its own server. Markup in a topic name would thus be harmless even if the
// page failed to escape it.
func pagePolicy() string {
	return strings.Join([]string{
		"default-src 'none'", "img-src data:", "connect-src 'self'", "base-uri 'none'", "form-action 'none'",
		"script-src " + digestOf("script"), "style-src " + digestOf("style"),
	}, "; ")
}

// digestOf returns the policy digest of the page's only element with that name.
func digestOf(element string) string {
	_, text, _ := strings.Cut(page, "<"+element+">")
	text, _, _ = strings.Cut(text, "</"+element+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// servePage serves the page at exactly /.
func servePage(mux *http.ServeMux) {
	policy := pagePolicy()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache")
		_, _ = w.Write([]byte(page)) // an error means that the client is gone
	})
}
