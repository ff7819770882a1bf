package human_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/human"
)

// Messages never repeat the credentials of a URL, and keep the rest of it.
func TestRedact(t *testing.T) {
	for input, want := range map[string]string{
		"s3://user:hush@bucket/x":                         "s3://***@bucket/x",
		`"s3://user:hu/sh@sh@bucket/x": no such file`:     `"s3://***@bucket/x": no such file`,
		"dial http://me:hush@proxy:3128, then s3://b/k":   "dial http://***@proxy:3128, then s3://b/k",
		"https://a/c?sv=1&sig=hush%3D&se=2 failed":        "https://a/c?sv=1&sig=***&se=2 failed",
		"s3:/user:hush@bucket":                            "s3:/***@bucket",
		"fs:/var/store: not mounted, ask ops@example.org": "fs:/var/store: not mounted, ask ops@example.org",
		"orders@home: s3://bucket/prefix?list-type=2":     "orders@home: s3://bucket/prefix?list-type=2",
	} {
		if got := human.Redact(input); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", input, got, want)
		}
	}
}
