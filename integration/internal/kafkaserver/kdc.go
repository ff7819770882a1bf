package kafkaserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/tierfs/tierfs/internal/testutil/child"
)

// Realm is the realm of a [KDC].
const Realm = "TIERFS.TEST"

// KDC is an MIT Kerberos server on loopback, with all of its files in one directory.
type KDC struct {
	dir     string
	output  *child.Output
	process *child.Process
}

// kdcSettings serves as both krb5.conf and kdc.conf. The KDC insists on a UDP port, which
// [child.FreePorts] keeps bound on 127.0.0.1.
const kdcSettings = `[libdefaults]
  default_realm = %[1]s
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
[realms]
  %[1]s = {
    kdc = 127.0.0.1:%[2]d
    kdc_listen = 127.0.0.2:%[2]d
    kdc_tcp_listen = 127.0.0.1:%[2]d
    database_name = %[3]s/principal
    key_stash_file = %[3]s/stash
  }
[logging]
  kdc = STDERR
`

// StartKDC creates a realm in an empty directory, and returns when the KDC serves.
func StartKDC(ctx context.Context, dir string) (*KDC, error) {
	k := &KDC{dir: dir}
	ports, err := child.FreePorts(1)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(k.Config(), fmt.Appendf(nil, kdcSettings, Realm, ports[0], dir), 0o644); err != nil {
		return nil, err
	}
	if out, err := k.command("kdb5_util", "create", "-s", "-P", "master").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("kdb5_util (`make build/kerberos.stamp` installs it): %w\n%s", err, out)
	}
	k.output, err = child.NewOutput(filepath.Join(dir, "kdc.log"))
	if err != nil {
		return nil, err
	}
	cmd := k.command("krb5kdc", "-n")
	cmd.Stdout, cmd.Stderr = k.output, k.output
	k.process, err = child.Start(cmd)
	if err != nil {
		return nil, errors.Join(err, k.output.Close())
	}
	if err := k.output.Await(ctx, k.process, 0, "commencing operation"); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	return k, nil
}

func (k *KDC) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command("/usr/sbin/"+name, args...)
	cmd.Env = []string{"KRB5_CONFIG=" + k.Config(), "KRB5_KDC_PROFILE=" + k.Config()}
	return cmd
}

// Config is the path of the realm's krb5.conf.
func (k *KDC) Config() string { return filepath.Join(k.dir, "krb5.conf") }

// Log returns the KDC's output, which has each request, and may repeat a line.
func (k *KDC) Log() *child.Output { return k.output }

// AddPrincipal creates a principal that needs preauthentication and has one key of an encryption
// type. It returns the path of its keytab.
func (k *KDC) AddPrincipal(name, keyType string) (string, error) {
	keytab := filepath.Join(k.dir, filepath.Base(name)+".keytab")
	for _, args := range [][]string{
		{"addprinc", "-randkey", "-e", keyType, "+requires_preauth", name},
		{"ktadd", "-norandkey", "-k", keytab, name},
	} {
		if out, err := k.command("kadmin.local", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("kadmin.local %s: %w\n%s", args[0], err, out)
		}
	}
	return keytab, nil
}

// Close stops the KDC.
func (k *KDC) Close() error { return errors.Join(k.process.Kill(), k.output.Close()) }
