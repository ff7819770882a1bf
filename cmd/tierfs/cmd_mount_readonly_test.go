//go:build system

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadOnlyMountRefuses(t *testing.T) {
	full := t.TempDir()
	must(t, os.WriteFile(filepath.Join(full, "meta.properties"), nil, 0o644))
	readOnly := "--read-only --from fs:" + t.TempDir() + " --cache-path " + t.TempDir()
	for _, tc := range []struct {
		args   string
		status int
		says   string
	}{
		{"--from fs:/s /x", 2, "--from needs --read-only"},
		{"--store fs:/s --topic a /x", 2, "--topic needs --read-only"},
		{readOnly, 2, "takes one directory"},
		{readOnly + " /x /y", 2, "takes one directory"},
		{readOnly + " fs:/other /x", 2, "name the store only once"},
		{readOnly + " --layout kafka /x", 2, "--layout has no effect"},
		{readOnly + " --take-ownership /x", 2, "--take-ownership has no effect"},
		{readOnly + " --fetch-timeout 1s /x", 2, "--fetch-timeout has no effect"},
		{readOnly + " --log-file /l /x", 2, "--log-file needs --background"},
		{readOnly + " --cluster a --cluster b /x", 2, "is repeated"},
		{readOnly + " --cluster= /x", 2, "--cluster is empty"},
		{readOnly + " --poll-interval 0s /x", 2, "--poll-interval"},
		{readOnly + " --poll-interval soon /x", 2, "--poll-interval"},
		{readOnly + " " + full, 1, "is not empty"},
		{readOnly + " " + full + "/missing", 1, "name an empty directory"},
		{readOnly + " --cache-path " + full + "/meta.properties " + t.TempDir(), 1, "--cache-path"},
	} {
		if _, err := runHere(t, nil, append([]string{"mount"}, strings.Fields(tc.args)...)...); exitStatus(err) != tc.status || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s: got %v, want the exit status %d and %q", tc.args, err, tc.status, tc.says)
		}
	}
}
