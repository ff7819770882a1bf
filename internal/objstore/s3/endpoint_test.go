package s3_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

const (
	fips      = "AWS_USE_FIPS_ENDPOINT=true"
	dualStack = "AWS_USE_DUALSTACK_ENDPOINT=TRUE"
	elsewhere = "AWS_ENDPOINT_URL=https://elsewhere.test"
)

// The variables of the SDK select the host, and the store warns of those that it ignores. Every
// request ends at a proxy, which records its host.
func TestEndpointVariables(t *testing.T) {
	const keys = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=s "
	const usual = "bucket.s3.us-east-2.amazonaws.com"
	for name, c := range map[string]struct{ variables, endpoint, host, warning string }{
		"none":            {"", "", usual, ""},
		"fips":            {fips, "", "bucket.s3-fips.us-east-2.amazonaws.com", ""},
		"dual_stack":      {dualStack, "", "bucket.s3.dualstack.us-east-2.amazonaws.com", ""},
		"both":            {fips + " " + dualStack, "", "bucket.s3-fips.dualstack.us-east-2.amazonaws.com", ""},
		"off":             {"AWS_USE_FIPS_ENDPOINT=false", "", usual, ""},
		"invalid":         {"AWS_USE_FIPS_ENDPOINT=1", "", usual, "AWS_USE_FIPS_ENDPOINT is ignored"},
		"url":             {elsewhere, "", usual, "AWS_ENDPOINT_URL is ignored with static keys and a region; to use that endpoint, set store.s3.endpoint"},
		"url_of_s3":       {"AWS_ENDPOINT_URL_S3=https://elsewhere.test", "", usual, "AWS_ENDPOINT_URL_S3 is ignored"},
		"url_disabled":    {elsewhere + " AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "", usual, ""},
		"url_and_setting": {elsewhere, "https://store.test", "store.test", ""},
		"fips_elsewhere":  {fips, "https://store.test", "store.test", "AWS_USE_FIPS_ENDPOINT is ignored"},
		"fips_endpoint":   {fips, "https://s3-fips.us-east-2.amazonaws.com", "bucket.s3-fips.us-east-2.amazonaws.com", ""},
		"accelerate":      {"", "https://s3-accelerate.amazonaws.com", "bucket.s3-accelerate.amazonaws.com", ""},
		"usual_endpoint":  {"", "https://s3.us-east-2.amazonaws.com", "s3.us-east-2.amazonaws.com", ""},

		"sdk_keys_fips":     {keys + fips, "", "bucket.s3-fips.us-east-2.amazonaws.com", ""},
		"sdk_keys_url":      {keys + elsewhere, "", "elsewhere.test", ""},
		"sdk_keys_endpoint": {keys + fips + " " + dualStack, "https://s3-fips.us-east-2.amazonaws.com", "bucket.s3-fips.us-east-2.amazonaws.com", "AWS_USE_DUALSTACK_ENDPOINT is ignored"},
	} {
		t.Run(name, func(t *testing.T) {
			bareEnvironment(t)
			for variable := range strings.FieldsSeq(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			var host atomic.Value
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				host.Store(r.Host)
				w.WriteHeader(http.StatusBadGateway)
			}))
			defer proxy.Close()
			cfg := location.S3{Bucket: "bucket", Region: "us-east-2", Endpoint: c.endpoint, Proxy: proxy.URL}
			if !strings.HasPrefix(c.variables, keys) {
				cfg.AccessKey, cfg.SecretKey = "a", "s"
			}
			s := open(t, cfg)

			_, err := objstore.Probe(t.Context(), s, "")
			if host.Load() != c.host+":443" {
				t.Errorf("the request went to %v, want %s: %v", host.Load(), c.host, err)
			}

			// A probe that fails has no warnings, so its error must have the advice too.
			lines, _ := s.Inspect(t.Context(), "")
			warnings := strings.Join(lines, "\n")
			for _, text := range []string{warnings, err.Error()} {
				if !strings.Contains(text, c.warning) || strings.Contains(text, "ignored") != (c.warning != "") {
					t.Errorf("got %q, want the warning %q", text, c.warning)
				}
			}
		})
	}
}
