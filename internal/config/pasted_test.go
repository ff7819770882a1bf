package config

import (
	"strings"
	"testing"
)

// The error for a pasted value names the setting and its fault. Nothing here sends a request.
func TestPastedValues(t *testing.T) {
	for _, c := range []struct{ path, value, want string }{
		{"store.s3.endpoint", "https://project.example.com/storage/v1/s3", ""},
		{"store.s3.endpoint", "https://console.example.com", ""},
		{"store.s3.endpoint", "s3.eu-west-1.amazonaws.com", "does not begin with https:// or http://"},
		{"store.s3.endpoint", "s3://logs", "does not begin with https:// or http://"},
		{"store.s3.endpoint", "http://127.0.0.1:90000", "has a port that is out of range"},
		{"store.s3.endpoint", "http://me:hush@127.0.0.1", "contains credentials or a query"},
		{"store.s3.endpoint", "https://eu-west-1.console.aws.amazon.com/s3/buckets/logs?region=eu-west-1", "web console"},
		{"store.s3.endpoint", "https://dash.cloudflare.com/1/r2/default/buckets/logs", "web console"},
		{"store.gcs.endpoint", "https://console.cloud.google.com/storage/browser/logs", "web console"},
		{"store.azure.endpoint", "https://portal.azure.com/#view/Microsoft_Azure_Storage", "web console"},
		{"store.azure.endpoint", "https://account.blob.core.windows.net/logs", "has a path"},
		{"store.azure.endpoint", "https://account.blob.core.windows.net/\n", ""},
		{"store.azure.endpoint", "http://127.0.0.1:10000/account", ""},
		{"store.azure.container", "logs/kafka", "contains a slash"},
		{"store.s3.bucket", "logs/kafka", "contains a slash"},
		{"store.s3.bucket", "arn:aws:s3:::logs", "is an ARN"},
		{"store.s3.bucket", "arn:aws:s3:eu-west-1:123456789012:accesspoint/logs", ""},
		{"store.s3.region", "Europe (Ireland) eu-west-1", "is not the code of a region"},
		{"store.s3.access_key", "key\nsecret", "has several lines"},
		{"kafka.bootstrap_servers", "PLAINTEXT://a:9092/ , b:9092\r\n", ""},
		{"kafka.bootstrap_servers", `"a:9092", "b:9092"`, ""},
		{"kafka.bootstrap_servers", "a:9092,b", "has no port"},
		{"kafka.bootstrap_servers", "a:9092 b:9092", "needs a comma between"},
		{"kafka.bootstrap_servers", "a:9092;b:9092", "needs a comma between"},
		{"kafka.bootstrap_servers", "PLAINTEXT://:9092", "has no host"},
		{"kafka.bootstrap_servers", "bootstrap.servers=a:9092", "has more than a host and a port"},
		{"kafka.bootstrap_servers", "a:2181/kafka", "has more than a host and a port"},
		{"kafka.bootstrap_servers", "a:90920", "has a port that is not"},
	} {
		settings, err := Load(Input{Flags: []Setting{{Path: c.path, Value: c.value}}})
		if err == nil {
			err = settings.Validate()
		}
		if err == nil && c.want == "" {
			continue
		}
		named := err != nil && strings.Contains(err.Error(), c.path) && strings.Contains(err.Error(), c.want)
		if !named || c.want == "" || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s = %q: got %v, want %q", c.path, c.value, err, c.want)
		}
	}
}
