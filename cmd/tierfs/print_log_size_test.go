package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/admin"
)

// The disk space stands in for the size of the log only if the daemon does not report that size.
func TestLogSizeOfAnOlderDaemon(t *testing.T) {
	for response, want := range map[string]string{
		`{"bytes": {"local": 512, "remote": 100}}`:                       "612 B: 512 B local",
		`{"bytes": {"local": 512, "remote": 100}, "local_log_bytes": 0}`: "100 B: 0 B local",
	} {
		var status admin.Status
		must(t, json.Unmarshal([]byte(response), &status))
		var out strings.Builder
		must(t, printStatus(&out, &status))
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}
