package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestFilesAsSaved(t *testing.T) {
	secrets := texttest.Variants("hunter2\n")
	for name, settings := range texttest.Variants("# the store\n[store]\nurl = \"s3://bucket\"\ns3.access_key = \"id\"\n") {
		dir := t.TempDir()
		for file, content := range map[string][]byte{"settings": settings, "secret": secrets[name]} {
			if err := os.WriteFile(filepath.Join(dir, file), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Load(Input{File: dir + "/settings", Env: []string{"TIERFS_STORE_S3_SECRET_KEY_FILE=" + dir + "/secret"}})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if c.Store.S3.AccessKey != "id" || string(c.Store.S3.SecretKey) != "hunter2" {
			t.Errorf("%s: the keys are %q and %q", name, c.Store.S3.AccessKey, string(c.Store.S3.SecretKey))
		}
	}
}
