//go:build system

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// A pasted value works on a real S3 server, or the error names the setting and its fault.
func TestPastedStoreSettings(t *testing.T) {
	server := s3test.Start(t)
	bucket, endpoint := server.Bucket(t), server.Endpoint
	responding := func(status int, body string) string {
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(web.Close)
		return web.URL
	}
	const minioConsole = "<Error><Code>InvalidArgument</Code><Message>S3 API Requests must be made to API port.</Message></Error>"

	for pasted, want := range map[string]string{ // the variables are separated by |
		"S3_ENDPOINT=" + endpoint + "//":                                           "",
		"S3_ENDPOINT= " + endpoint + "/\r\n":                                       "",
		`S3_ENDPOINT="` + endpoint + `"`:                                           "",
		"S3_ACCESS_KEY=" + s3test.AccessKey + "\n":                                 "",
		"S3_ACCESS_KEY='" + s3test.AccessKey + "'\u200b":                           "",
		"S3_SECRET_KEY=" + s3test.SecretKey + "\r":                                 "",
		"S3_REGION=" + s3test.Region + " ":                                         "",
		"S3_BUCKET=" + bucket + "/":                                                "",
		`URL="s3://` + bucket + "/kafka\"\r":                                       "",
		"S3_ENDPOINT=" + endpoint + "/" + bucket:                                   "store.s3.endpoint: contains the bucket",
		"S3_ENDPOINT=" + endpoint + "/browser/" + bucket:                           "store.s3.endpoint: contains the bucket",
		"S3_ENDPOINT=" + endpoint + "/login":                                       "store.s3.endpoint: has a path",
		"S3_ENDPOINT=https" + endpoint[4:]:                                         "store.s3.endpoint: https",
		"S3_ENDPOINT=" + responding(400, minioConsole):                             "store.s3.endpoint: is the address of a web console",
		"S3_ENDPOINT=" + responding(400, "An HTTP request came to a TLS port."):    "store.s3.endpoint: is this an S3 endpoint, and does it need https?",
		"S3_ENDPOINT=" + responding(403, "<html>Sign in</html>"):                   "store.s3.endpoint: is this an S3 endpoint",
		`S3_SECRET_KEY="` + s3test.SecretKey + `"`:                                 "store.s3.secret_key: is in quotes",
		"S3_ACCESS_KEY=aws_access_key_id = key":                                    "store.s3.access_key: contains",
		"S3_ACCESS_KEY=" + s3test.SecretKey + "|S3_SECRET_KEY=" + s3test.AccessKey: "swapped",
		"S3_ACCESS_KEY=a/long/secret/key|S3_SECRET_KEY=access":                     "swapped",
	} {
		env := []string{
			"TIERFS_STORE_URL=s3://" + bucket, "TIERFS_STORE_S3_ENDPOINT=" + endpoint, "TIERFS_STORE_S3_REGION=" + s3test.Region,
			"TIERFS_STORE_S3_ACCESS_KEY=" + s3test.AccessKey, "TIERFS_STORE_S3_SECRET_KEY=" + s3test.SecretKey, "TIERFS_STORE_S3_BUCKET=" + bucket,
		}
		for variable := range strings.SplitSeq(pasted, "|") {
			name, _, _ := strings.Cut(variable, "=")
			for i := range env {
				if strings.HasPrefix(env[i], "TIERFS_STORE_"+name+"=") {
					env[i] = "TIERFS_STORE_" + variable
				}
			}
		}

		_, err := runHere(t, env, "probe")
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", pasted, err, want)
		}
	}
}
