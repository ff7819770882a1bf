package transport

import (
	"net/http"
	"net/url"
	"testing"
)

// Services on this machine or close to it are not contacted through a proxy, however their address
// is written.
func TestBypassLocalServices(t *testing.T) {
	proxy := BypassLocalServices(http.ProxyURL(&url.URL{Scheme: "http", Host: "proxy"}))
	for host, want := range map[string]bool{
		"169.254.169.254": false, "127.0.0.1:42": false, "[::1]": false, "localhost:42": false, "a.localhost": false, "[::ffff:127.0.0.1]": false,
		"[fd00:ec2::23]": false, "[fd00:ec2::254]": false,
		"login.example": true, "10.0.0.1": true, "[fd00:ec3::23]": true, "notlocalhost": true,
	} {
		u, err := proxy(&http.Request{URL: &url.URL{Scheme: "http", Host: host}})
		if err != nil || (u != nil) != want {
			t.Errorf("%s: %v, %v", host, u, err)
		}
	}
}
