package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestCertificateEncodings(t *testing.T) {
	var bundle []byte
	for _, name := range []string{"client.pem", "key.pem"} {
		content, err := os.ReadFile("../broker/kafkaclient/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		bundle = append(bundle, content...)
	}

	for name, content := range texttest.Variants(string(bundle)) {
		file := filepath.Join(t.TempDir(), "server.pem")
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := (Network{Certificate: file, Key: file}).readCertificate(); err != nil || c.defect != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
