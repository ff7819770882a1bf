//go:build system

package keystore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

func TestIdentities(t *testing.T) {
	file := filepath.Join(t.TempDir(), "identity")
	public, err := NewIdentityFile(file)
	must(t, err)
	info, err := os.Stat(file)
	must(t, err)
	if _, err := NewIdentityFile(file); !errors.Is(err, fs.ErrExist) || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v; a second time: %v", info.Mode(), err)
	}
	for _, s := range []Settings{{IdentityFile: file}, {IdentityCommand: "sed 's/$/\r/' '" + file + "'"}} {
		if ids, err := readIdentities(t.Context(), s); err != nil || !ids.has(public) {
			t.Errorf("%+v: %v", s, err)
		}
	}
	for command, want := range map[string]string{
		"echo hunter2; echo hunter2 >&2; exit 3": "exit status 3",
		"echo AGE-SECRET-KEY-1hunter2":           "line 1 is not",
		": hunter2":                              "no identity found",
		"yes hunter2":                            "too large",
	} {
		_, err := readIdentities(t.Context(), Settings{IdentityCommand: command})
		failsWith(t, err, want)
		if !errors.Is(err, codec.ErrKey) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", command, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = readIdentities(ctx, Settings{IdentityCommand: "sleep 3600 | cat"})
	failsWith(t, err, "deadline")
}
