//go:build nightly

package mount

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// secretive is a store whose secrets are known.
type secretive struct {
	rig.Store
	secrets []string
	wrong   func(t *testing.T) (rig.Store, []string) // returns the same store with invalid secrets
	refuse  func(on bool)                            // rejects every request with 403
}

// TestSecretsNeverAppear checks that no operation or failure puts a secret into tierfs' output,
// logs, responses or files.
func TestSecretsNeverAppear(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) secretive{"s3": secretS3, "azure": secretAzure, "gcs": secretGCS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			neverAppear(t, open(t))
		})
	}
}

// outputs collects the texts that must not contain a secret, by origin.
type outputs map[string]string

func neverAppear(t *testing.T, s secretive) {
	all := outputs{}
	wrong, others := s.wrong(t)
	s.secrets = append(s.secrets, others...)
	s.Env = append(s.Env, "AZURE_SDK_GO_LOGGING=all", "GOOGLE_SDK_GO_LOGGING_LEVEL=debug", "GOTRACEBACK=all")
	p := fixture.NewPlain(t, s.Store, "[fetch]\ntimeout = \"5 s\"\n", "orders", "held")
	p.Daemon.SetBinary(fixture.Binary) // the race detector has nothing to find here, and makes every command wait
	run := func(d *daemon.Daemon, args ...string) {
		t.Helper()
		r, err := d.Run(p.Ctx, args...)
		p.Must(err)
		all[fmt.Sprintf("tierfs %s (%d)", strings.Join(args, " "), len(all))] = r.Stdout + r.Stderr
	}
	settings := []string{"--config", p.Daemon.Config()}

	bad, err := daemon.New(daemon.Options{Binary: fixture.Binary, Dir: t.TempDir(), BackingDir: p.BackingDir, Settings: wrong.Settings, Env: slices.Concat(s.Env, wrong.Env)})
	p.Must(err)
	defer func() { p.Must(bad.Close()) }()
	run(bad, "mount", "--config", bad.Config(), p.BackingDir)
	run(bad, "probe", "--config", bad.Config())
	run(bad, "config", "--config", bad.Config())
	for i, line := range s.secrets { // where it does not belong
		file := filepath.Join(t.TempDir(), "tierfs.toml")
		p.Must(os.WriteFile(file, fmt.Appendf(nil, "[store.s3]\nsecret_key = %s\n", line), 0o600))
		run(bad, "config", "--config", file)
		p.Must(os.WriteFile(file, fmt.Appendf(nil, "[store.azure]\naccount_key = [%q, %d]\n", line, i), 0o600))
		run(bad, "config", "--config", file)
	}

	p.Mount()
	everyCommand(p, run, settings)
	everyPage(p, all)
	s.refuse(true)
	run(p.Daemon, "evict", "--all", p.BackingDir)
	if _, err := p.ReadCold(fmt.Sprintf("orders-0/%020d.log", p.BaseOffsets[1])); err == nil {
		t.Error("the store refuses everything, and a cold read succeeds")
	}
	run(p.Daemon, append([]string{"probe"}, settings...)...)
	run(p.Daemon, "check", "--deep", "--config", p.Daemon.Config(), p.BackingDir)
	everyPage(p, all)
	p.Stop()
	from := p.Daemon.Log().Len()
	p.Mount() // needs no store
	p.Must(p.Daemon.Log().Await(p.Ctx, p.Daemon.Process(), from, "cannot check the volume's owner"))
	everyPage(p, all)
	p.Stop()
	s.refuse(false)
	run(p.Daemon, "check", "--config", p.Daemon.Config(), p.BackingDir)

	dumped := dump(p, s)
	all["the log"], all["the log of a daemon that died"] = p.Daemon.Log().Text(), dumped
	onDisk(p, all)
	all.search(t, s.secrets)
}

func everyCommand(p *fixture.Plain, run func(*daemon.Daemon, ...string), settings []string) {
	for _, args := range [][]string{
		{"evict", "--all", p.BackingDir}, {"status", p.BackingDir}, {"status", "--json", "--topics", p.BackingDir}, {"ls", p.View("orders-0")},
		{"pause", p.BackingDir}, {"resume", p.BackingDir}, {"check", "--config", p.Daemon.Config(), p.BackingDir},
		{"check", "--deep", "--config", p.Daemon.Config(), p.BackingDir}, {"version"}, {"mount", "--config", p.Daemon.Config(), p.BackingDir},
		append([]string{"config"}, settings...), append([]string{"probe"}, settings...), {"upgrade", p.BackingDir}, {"unmount", "/"},
	} {
		run(p.Daemon, args...)
	}
	p.VerifySegment(fmt.Sprintf("orders-0/%020d.log", 0))
}

func everyPage(p *fixture.Plain, all outputs) {
	p.T.Helper()
	for _, path := range []string{"/", "/metrics", "/healthz", "/readyz", "/api/status", "/api/status?topics=true", "/debug/pprof/cmdline", "/debug/vars"} {
		r, err := http.Get("http://" + p.Daemon.Admin() + path)
		p.Must(err)
		b, err := io.ReadAll(r.Body)
		r.Body.Close()
		p.Must(err)
		all[fmt.Sprintf("%s (%d)", path, len(all))] = string(b)
	}
}

// dump makes a working daemon dump its goroutines and exit. A new daemon takes over.
func dump(p *fixture.Plain, s secretive) string {
	d, err := daemon.New(daemon.Options{Binary: fixture.Binary, Dir: p.T.TempDir(), BackingDir: p.BackingDir, Settings: s.Settings, Env: s.Env})
	p.Must(err)
	defer func() { p.Must(d.Close()) }()
	p.Must(d.Start(p.Ctx))
	pid, err := d.PID(daemon.Serves)
	p.Must(err)
	p.Must(unix.Kill(pid, unix.SIGQUIT))
	p.Must(d.TakenOver(p.Ctx, 1))
	p.Must(d.Stop())
	if text := d.Log().Text(); strings.Count(text, "goroutine ") < 10 {
		p.T.Errorf("nothing was dumped:\n%s", text)
	}
	return d.Log().Text()
}

// onDisk adds the contents of the files on disk.
func onDisk(p *fixture.Plain, all outputs) {
	p.T.Helper()
	p.Must(filepath.WalkDir(p.Path(".tierfs"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || strings.Contains(path, "/reserve/") {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	}))
}

// search looks for each secret in every form that it could have.
func (all outputs) search(t *testing.T, secrets []string) {
	t.Helper()
	bytes := 0
	for where, text := range all {
		bytes += len(text)
		for _, secret := range secrets {
			for _, form := range []string{
				secret, url.QueryEscape(secret), url.PathEscape(secret), hex.EncodeToString([]byte(secret)), fmt.Sprint([]byte(secret)),
				strings.TrimRight(base64.StdEncoding.EncodeToString([]byte(secret)), "="), base64.RawURLEncoding.EncodeToString([]byte(secret)),
			} {
				if at := strings.Index(text, form); at >= 0 {
					t.Errorf("%s shows a secret as %q: …%s…", where, form, text[max(0, at-200):min(len(text), at+len(form)+20)])
					break
				}
			}
		}
	}
	if len(all) < 40 || bytes < 100_000 {
		t.Errorf("only %d bytes of %d places were searched", bytes, len(all))
	}
	t.Logf("%d bytes of %d places", bytes, len(all))
}

// deny starts a proxy for a server that can be told to refuse all requests.
func deny(t *testing.T, upstream string) (endpoint string, refuse func(bool)) {
	p := proxytest.Start(t, upstream)
	return p.URL, func(on bool) {
		p.SetFault(nil)
		if on {
			p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
				w.WriteHeader(http.StatusForbidden)
				fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>you sent %s</Message></Error>", r.Header.Get("Authorization"))
				return true
			})
		}
	}
}

func secretS3(t *testing.T) secretive {
	store, endpoint := fixture.S3Store(t)
	through, refuse := deny(t, endpoint)
	store.Settings = strings.Replace(store.Settings, endpoint, through, 1)
	return secretive{store, []string{s3test.SecretKey}, func(*testing.T) (rig.Store, []string) {
		const wrong = "0815/Not+The=Secret"
		return rig.Store{Settings: store.Settings + fmt.Sprintf("secret_key = %q\n", wrong), Env: []string{"TIERFS_STORE_S3_SECRET_KEY=" + wrong}}, []string{wrong}
	}, refuse}
}

func secretAzure(t *testing.T) secretive {
	srv := azuretest.Start(t)
	endpoint, refuse := deny(t, srv.Origin)
	settings := fmt.Sprintf("[store]\nbackend = \"azure\"\nprefix = \"kafka\"\n[store.azure]\naccount = %q\ncontainer = %q\nendpoint = %q\n",
		azuretest.Account, srv.Container(t), endpoint+"/"+azuretest.Account)
	env := func(key string) []string { return []string{"TIERFS_STORE_AZURE_ACCOUNT_KEY=" + key} }
	raw, err := base64.StdEncoding.DecodeString(azuretest.AccountKey)
	if err != nil {
		t.Fatal(err)
	}
	return secretive{rig.Store{Settings: settings, Env: env(azuretest.AccountKey)}, []string{azuretest.AccountKey, string(raw)},
		func(*testing.T) (rig.Store, []string) {
			wrong := base64.StdEncoding.EncodeToString([]byte("0815, not the secret?"))
			return rig.Store{Settings: settings, Env: env(wrong)}, []string{wrong, "0815, not the secret?"}
		}, refuse}
}

// secretGCS returns a store that requires tokens over TLS, with a server that issues them for
// requests signed with a service account's key.
func secretGCS(t *testing.T) secretive {
	const token, stale = "ya29.Secret-Token_of-the-test", "ya29.Stale-Token_of-the-test"
	store, dir := gcstest.Start(t), t.TempDir()
	store.Accept(func(authorization string) bool { return authorization == "Bearer "+token })
	var refuses atomic.Bool
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token" || r.URL.Path == "/stale":
			w.Header().Set("Content-Type", "application/json")
			give := map[string]string{"/token": token, "/stale": stale}[r.URL.Path]
			fmt.Fprintf(w, `{"access_token":%q,"expires_in":3600,"token_type":"Bearer"}`, give)
		case refuses.Load():
			gcstest.Refuse(w, http.StatusForbidden, "forbidden", "you sent "+r.Header.Get("Authorization"))
		default:
			store.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(srv.Close)
	write := func(name string, b []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := write("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}))
	bucket := store.Bucket(nil)
	with := func(name string) (rig.Store, []string) {
		key, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			t.Fatal(err)
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
		account, err := json.Marshal(map[string]string{
			"type": "service_account", "client_email": name + "@project.example", "private_key_id": "1",
			"token_uri": srv.URL + "/" + name, "private_key": string(text),
		})
		if err != nil {
			t.Fatal(err)
		}
		line := strings.Split(string(text), "\n")[7] // of the middle of the key
		return rig.Store{Settings: fmt.Sprintf("[store]\nbackend = \"gcs\"\nprefix = \"tierfs\"\nca_file = %q\n[store.gcs]\nbucket = %q\nendpoint = %q\ncredentials_file = %q\n",
			ca, bucket, srv.URL, write(name+".json", account))}, []string{line}
	}
	s, keys := with("token")
	return secretive{s, append(keys, token), func(*testing.T) (rig.Store, []string) {
		wrong, keys := with("stale")
		return wrong, append(keys, stale)
	}, refuses.Store}
}
