package main

import (
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// The help of each command lists the flags that apply to it, and no others.
func TestReportsShowTheirFlags(t *testing.T) {
	flag := regexp.MustCompile(`(?m)^ {2}--([a-z-]+)`)
	for command, want := range map[string]string{
		"doctor":  "bundle config encryption-identity-file layout store",
		"check":   "all cluster config deep encryption-identity-file from json keep-local keep-object layout repair store topic",
		"restore": "alone as broker-only config create dry-run encryption-identity-file from gaps json older take-ownership topic-id volume",
		"gc":      "cluster cluster-is-gone config earlier encryption-identity-file from volume-is-gone yes",
		"topics":  "cluster config encryption-identity-file from history json topic",
		"offsets": "apply at bootstrap-server cluster command-config config csv encryption-identity-file from group json topic",
		"realign": "bootstrap-server command-config config encryption-identity-file from json topic yes",
		"probe":   "config",
	} {
		help, err := runHere(t, nil, command, "--help")
		var got []string
		for _, match := range flag.FindAllStringSubmatch(help, -1) {
			got = append(got, match[1])
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, %v; want %q", command, got, err, want)
		}
		if strings.Contains(want, "identity-file") && !strings.Contains(help, "--encryption-identity-file FILE") {
			t.Errorf("%s: --encryption-identity-file has the wrong placeholder:\n%s", command, help)
		}
	}
}

// check and seed choose the only mount if the command line names none.
func TestReportsUseTheOnlyMount(t *testing.T) {
	point := filepath.Join(t.TempDir(), "gone")
	for _, args := range [][]string{{"check", "--store", "fs:" + t.TempDir()}, {"seed", "--topic", "orders"}} {
		p := program{stdout: io.Discard, stderr: io.Discard, runDir: t.TempDir(), mountTable: func() ([]mountinfo.Mount, error) {
			return []mountinfo.Mount{{Point: point, Type: mountinfo.FSType}}, nil
		}}
		if err := p.run(t.Context(), args); err == nil || !strings.Contains(err.Error(), point) {
			t.Errorf("%q: got %v, want an error about %s", args, err, point)
		}
		if _, err := runHere(t, nil, args...); exitStatus(err) != 2 {
			t.Errorf("%q without any mount: got %v, want a usage error", args, err)
		}
	}
}
