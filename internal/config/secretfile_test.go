package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretFromFile(t *testing.T) {
	const variable = "TIERFS_STORE_S3_SECRET_KEY"
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("a/b+c\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(Input{File: os.DevNull, Env: []string{variable + "_FILE=" + file}})
	if err != nil || c.Store.S3.SecretKey != "a/b+c" {
		t.Fatalf("got %v, %v", c, err)
	}
	for want, env := range map[string][]string{
		"cannot be read":   {variable + "_FILE=" + file + "-missing"},
		"is empty":         {variable + "_FILE=" + os.DevNull},
		"is also set":      {variable + "_FILE=" + file, variable + "=x"},
		"is not a setting": {"TIERFS_CACHE_SIZE_FILE=" + file},
	} {
		if _, err := Load(Input{File: os.DevNull, Env: env}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", env, err, want)
		}
	}
}
