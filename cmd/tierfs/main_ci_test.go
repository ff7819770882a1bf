//go:build ci

package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// Wrong usage or settings give exit status 2 and other failures 1, each with one line
// that names the cause.
func TestExitStatus(t *testing.T) {
	for _, tc := range []struct {
		args string
		code int
		word string
	}{
		{"", 2, "no command"},
		{"frobnicate", 2, "unknown command"},
		{"status", 2, "no tierfs is mounted"},
		{"status a b", 2, "usage: tierfs status"},
		{"status --frobnicate /x", 2, "unknown flag"},
		{"status /", 1, "no tierfs is mounted"},
		{"ls /nowhere/orders-0", 1, "no tierfs is mounted"},
		{"evict --topic", 2, "--topic"},
		{"evict --topic= /x", 2, "is empty"},
		{"evict --topic a --topic b /x", 1, "no tierfs is mounted"},
		{"rehydrate --off --topic= /x", 2, "is empty"},
		{"rehydrate --topic a --topic b /x", 1, "no tierfs is mounted"},
		{"seed --reassignment f --topic= /x", 2, "is empty"},
		{"seed --topic a --topic b /x", 1, "no tierfs is mounted"},
		{"bench --size 512 fs:/x", 2, "has no unit"},
		{"mount --cache-size 4 /x", 2, "cache.size"},
		{"mount --store-s3-secret-key x /x", 2, "unknown flag"},
		{"mount a b c", 2, "usage: tierfs mount"},
		{"probe", 2, "store.backend is missing"},
		{"probe nothing", 2, "STORE"},
		{"probe fs:/no/such/dir", 1, "create the directory"},
		{"probe gs://bucket --store-gcs-endpoint here", 2, "store.gcs.endpoint"},
		{"probe az://account", 2, "container"},
		{"check /no/such/dir --store fs:/tmp", 1, "no such directory"},
		{"config --config /no/such/file", 2, "/no/such/file"},
		{"config --mount-writes direct", 2, "mount.writes"},
		{"version", 0, ""},
		{"--version", 0, ""},
		{"config", 0, ""},
		{"help mount", 0, ""},
	} {
		t.Run(tc.args, func(t *testing.T) {
			_, err := runHere(t, nil, strings.Fields(tc.args)...)
			if code := exitStatus(err); code != tc.code {
				t.Errorf("exit status %d, want %d: %v", code, tc.code, err)
			}
			if err != nil && (!strings.Contains(err.Error(), tc.word) || strings.Contains(human.OneLine(err), "\n")) {
				t.Errorf("%q is not in %q, or that is not one line", tc.word, err)
			}
		})
	}
	if exitStatus(errFound) != 1 || exitStatus(fmt.Errorf("x: %w", &config.Error{})) != 2 {
		t.Error("wrong exit status")
	}
	if s := human.OneLine(errors.Join(errors.New("a"), errors.New("b"))); s != "a; b" {
		t.Errorf("got %q", s)
	}
}
