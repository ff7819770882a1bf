//go:build ci

package main

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

// secretMark is in every planted secret. It is valid base64, as an account key must be.
const secretMark = "MarkedSecret"

// plantedSecrets has a secret in each kind of setting: in the file, in a variable, in a file that a variable
// or a setting names, in a URL, and in a command and its output.
type plantedSecrets struct {
	file string
	env  []string
}

func plantSecrets(w *world) plantedSecrets {
	dir := w.t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		must(w.t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	identity := filepath.Join(dir, "identity")
	w.must("keys", "new", identity)

	kafka := write("kafka.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="me" password="`+secretMark+`";`)
	file := write("tierfs.toml", fmt.Sprintf(`
store.s3.access_key = "me"
store.s3.secret_key = %[1]q
store.gcs.credentials_file = %[2]q
encryption.identity_command = "echo %[1]s >&2; cat %[3]s"
kafka.bootstrap_servers = "127.0.0.1:9"
kafka.command_config = %[4]q
`, secretMark, write("gcs.json", `{"type":"service_account","private_key":"`+secretMark+`"}`), identity, kafka))

	return plantedSecrets{file, []string{
		"TIERFS_STORE_PROXY=http://me:" + secretMark + "@127.0.0.1:9",
		"TIERFS_STORE_AZURE_ACCOUNT_KEY_FILE=" + write("azure.key", secretMark),
	}}
}

// TestPlantedSecrets searches the log, the status, the page, doctor's bundle and the errors for the secrets
// of all settings.
func TestPlantedSecrets(t *testing.T) {
	w := newWorld(t, 2)
	planted := plantSecrets(w)
	w.env = planted.env
	texts := map[string]string{}
	run := func(args ...string) {
		r := w.run(args...)
		texts[fmt.Sprint(len(texts), args)] = r.stdout + r.stderr
	}

	mount := w.command("--config", planted.file, "--admin-listen", "127.0.0.1:0", "--log-level", "debug")
	mount.cmd.Env = append(mount.cmd.Env, planted.env...)
	w.launch(mount).await(t, "scanned all directories", 1)
	w.must("evict", "--all", w.backingDir)
	bundle := filepath.Join(t.TempDir(), "help.tar.gz")
	run("doctor", "--config", planted.file, "--store", "fs:"+w.store, "--bundle", bundle, w.backingDir)
	maps.Copy(texts, unpack(t, bundle))
	run("config", "--config", planted.file)

	// A reload reports what has changed, and the new identity command fails.
	settings, err := os.ReadFile(planted.file)
	must(t, err)
	changed := strings.NewReplacer(`secret_key = "`, `secret_key = "new`, "; cat ", "; echo "+secretMark+"; false ").Replace(string(settings))
	must(t, os.WriteFile(planted.file, []byte(changed), 0o600))
	run("reload", w.backingDir)
	run("keys", "list", "--config", planted.file, "--from", "fs:"+w.store)
	run("status", "--topics", w.backingDir)
	run("status", "--topics", "--json", w.backingDir)
	for _, path := range []string{"/", "/metrics", "/readyz", "/api/status?topics=true", "/api/cluster", "/api/history"} {
		_, texts[path] = w.page(path)
	}
	w.stop()
	texts["the log"], _ = mount.log()

	// A URL with a password, or an identity, is also a secret in a setting to which it does not belong.
	for _, key := range config.Keys() {
		for _, value := range []string{"https://me:" + secretMark + "@127.0.0.1:9", "AGE-SECRET-KEY-1" + secretMark} {
			out, err := runHere(t, []string{key.Env + "=" + value}, "config", "--config", os.DevNull)
			texts[fmt.Sprint(key.Env, len(texts))] = fmt.Sprint(out, err)
		}
	}

	forms := []string{secretMark, base64.StdEncoding.EncodeToString([]byte("me:" + secretMark))}
	for where, text := range texts {
		for _, form := range forms {
			if at := strings.Index(text, form); at >= 0 {
				t.Errorf("%s shows a secret: …%s", where, text[max(0, at-100):at+len(form)])
			}
		}
	}
	if !strings.Contains(texts["tierfs/settings.txt"], "store.azure.account_key = ***") {
		t.Errorf("the secrets were not in effect:\n%s", texts["tierfs/settings.txt"])
	}
}
