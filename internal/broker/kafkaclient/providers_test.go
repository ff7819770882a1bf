package kafkaclient

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

const providerLines = "config.providers=file, dir,env,vault\n" +
	"config.providers.file.class=" + fileProvider + "\n" +
	"config.providers.dir.class=" + directoryProvider + "\n" +
	"config.providers.env.class=" + envProvider + "\n" +
	"config.providers.vault.class=com.example.VaultProvider\n"

func TestProviders(t *testing.T) {
	address := broker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", "${a:b}"+secret))
	t.Setenv("PROTOCOL", "SASL_PLAINTEXT")
	values := texttest.Variants("# A comment\nname = user\n")
	for name, password := range texttest.Variants(secret + "\n") {
		dir := writeFiles(t, map[string]string{"values": string(values[name]), "password": string(password)})
		text := providerLines + "config.providers.dir.param.allowed.paths=/other," + dir + `
config.providers.env.param.allowlist.pattern=PROTO.*
bootstrap.servers=${vault:unused}
ssl.key.password=${env:UNUSED}
security.protocol=${env:PROTOCOL}
sasl.mechanism=PLAIN
sasl.jaas.config=a.PlainLoginModule required username="${file:DIR/values:name}" password="${a:b}${dir:DIR:password}";`
		if err := request(t, address, strings.ReplaceAll(text, "DIR", dir)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A file without config.providers has no variables, in Java and in tierfs 0.3.0.
func TestNoProviders(t *testing.T) {
	const password = "${env:HOME}${file:a:b}" + secret
	address := broker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", password))
	text := "client.id=tierfs-${env:HOSTNAME}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" +
		`sasl.jaas.config=a.PlainLoginModule required username="user" password="` + password + `";`
	if err := request(t, address, text); err != nil {
		t.Error(err)
	}
}

func TestProviderRefusals(t *testing.T) {
	dir := writeFiles(t, map[string]string{"values": "key=" + secret})
	t.Setenv("SECRET", secret)
	const id = providerLines + "client.id="
	checkRefusals(t, [][2]string{
		{"config.providers=file\nclient.id=${env:SECRET}", "config.providers does not list env"},
		{id + "${vault:a:b}", ": client.id has ${vault:a:b}, which cannot be resolved: config.providers.vault.class is missing or not supported"},
		{id + "${env:NO_SUCH_VARIABLE}", "has no such variable"},
		{id + "${env:/path:SECRET}", "it has a path"},
		{id + "${env:SECRET}\nconfig.providers.env.param.allowlist.pattern=SEC", "does not match"},
		{id + "${env:SECRET}\nconfig.providers.env.param.allowlist.pattern=(?!A).*", "not a regular expression"},
		{id + "${file:key}", "it has no path"},
		{id + "${file:" + dir + "/values:other}", "the file has no such key"},
		{id + "${file:" + dir + "/values:key}\nconfig.providers.file.param.allowed.paths=" + dir + "/val", "is not in config.providers.file.param.allowed.paths"},
		{id + "${dir:" + dir + ":absent}", "no such file"},
		{id + "${dir:" + dir + ":./values}", "without a slash"},
		{id + `${dir:` + dir + `:a" password="hunter2}`, "has a variable, which cannot be resolved"},
		{providerLines + "security.protocol=${env:SECRET}", "security.protocol has an invalid value"},
	})
}
