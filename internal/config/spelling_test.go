package config

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// TestSpellings checks that common spellings of values are parsed as intended.
func TestSpellings(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"1 day": 24 * time.Hour, "7 days": 7 * 24 * time.Hour, "30 min": 30 * time.Minute, "1 h 30 min": 90 * time.Minute,
		"PT6H": 6 * time.Hour, "P1DT12H": 36 * time.Hour, "PT30M": 30 * time.Minute, "PT1.5S": 1500 * time.Millisecond,
		"Unlimited": math.MaxInt64, "-1": math.MaxInt64, "7 μs": 7 * time.Microsecond,
		"1 d 2 h 3 m 4 s 5 ms 6 µs 7 ns": 26*time.Hour + 3*time.Minute + 4005006007,
	} {
		if d, err := ParseDuration(text); err != nil || d.Std() != want {
			t.Errorf("%q is %v, %v; want %v", text, d, err, want)
		}
	}
	for text, want := range map[string]Bytes{
		"50G": 50e9, "50 gib": 50 * GiB, "50Gi": 50 * GiB, "50 GiB": 50 * GiB, "512m": 512e6, "Unlimited": UnlimitedBytes, "-1": UnlimitedBytes,
	} {
		if b, err := ParseBytes(text); err != nil || b != want {
			t.Errorf("%q is %v, %v; want %v", text, b, err, want)
		}
	}
	c := load(t, `
[mount]
layout = "Kafka"
[retention]
disk_high_percent = "90%"
tiered_storage = "true"
default_local_retention_size = -1
default_local_retention_age = -1
[cache]
size_percent = "15"
max_objects = 1_000_000
[fetch]
deny = "updatedb, locate"
[store.s3]
url_style = "Path"
`, []string{"TIERFS_STORE=S3://bucket/prefix", "TIERFS_STORE_PREFIX=other"})
	for path, want := range map[string]string{
		"mount.layout": `"kafka"`, "retention.disk_high_percent": "90", "retention.tiered_storage": "true", "retention.default_local_retention_size": `"unlimited"`,
		"retention.default_local_retention_age": `"unlimited"`, "cache.size_percent": "15", "cache.max_objects": "1000000", "fetch.deny": `["updatedb", "locate"]`,
		"store.backend": `"s3"`, "store.s3.bucket": `"bucket"`, "store.prefix": `"other"`, "store.s3.url_style": `"path"`,
	} {
		if got := lineOf(t, c, path).Value; got != want {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
	if o := c.Origin("store.s3.bucket"); o.Where != "TIERFS_STORE" {
		t.Errorf("the bucket came from %v", o)
	}
	c = load(t, "store = \"s3://bucket/prefix\"\n", nil)
	if c.Store.S3.Bucket != "bucket" || c.Store.Prefix != "prefix" {
		t.Errorf("got %+v", c.Store)
	}
	c = load(t, "store.prefix = \"other\"\nstore.s3.endpoint = \"http://127.0.0.1:9\"\nstore.url = \"s3://bucket/prefix\"\n", nil)
	if c.Store.S3.Bucket != "bucket" || c.Store.Prefix != "other" || c.Store.S3.Endpoint == "" {
		t.Errorf("with more lines about the store it is %+v", c.Store)
	}
}

func lineOf(t *testing.T, c *Config, path string) Line {
	t.Helper()
	for _, l := range c.Lines() {
		if l.Path == path {
			return l
		}
	}
	t.Fatalf("%s is not listed", path)
	return Line{}
}

// TestShownSizes checks that `tierfs config` shows sizes as people write them.
func TestShownSizes(t *testing.T) {
	for written, want := range map[string]string{
		"50 GB": "50 GB", "50 GiB": "50 GiB", "1.5 GiB": "1536 MiB", "1 TB": "1 TB", "48828125 KiB": "50 GB", "1000": "1 kB", "1023": "1023 B",
	} {
		if b, err := ParseBytes(written); err != nil || b.String() != want {
			t.Errorf("%q is shown as %q, %v; want %q", written, b, err, want)
		}
	}
}

// TestMisspelt checks that the error for invalid TOML shows the correct syntax, and hides only
// secrets.
func TestMisspelt(t *testing.T) {
	for text, want := range map[string]string{
		"[admin]\nlisten = 127.0.0.1:9464\n":                       `FILE:2: admin.listen = 127.0.0.1:9464 is not in quotes: write listen = "127.0.0.1:9464"`,
		"[[retention.topic]]\nname = orders-* # all\n":             `FILE:2: retention.topic.0.name = orders-* # all is not in quotes: write name = "orders-*"`,
		"[retention]\ndisk_high_percent: 90\n":                     `FILE:2: retention.disk_high_percent = 90 has a colon where an equals sign belongs: write disk_high_percent = 90`,
		"[cache]\nsize: \"4 GiB\"\n":                               `FILE:2: cache.size = "4 GiB" has a colon where an equals sign belongs: write size = "4 GiB"`,
		"[cache]\nsize = “4 GiB”\n":                                `FILE:2: cache.size = “4 GiB” is not in quotes: write size = "4 GiB"`,
		"[upload]\nconcurrency = 04\n":                             `FILE:2: upload.concurrency = 04 is not valid TOML: write concurrency = 4`,
		"[retention]\ntiered_storage = True\n":                     `FILE:2: retention.tiered_storage = True is not valid TOML: write tiered_storage = true`,
		"[retention]\ndefault_local_retention_age = \"1,5 d\"\n":   `FILE:2: retention.default_local_retention_age = 1,5 d is not a number with one of the units d, h, min, s or ms: write it like "300 ms", "5 s", "10 m" or "1 d"`,
		"[cache]\nsize = \"1,500 MiB\"\n":                          `FILE:2: cache.size = 1,500 MiB has a comma: write a decimal point, and no thousands separator`,
		"[upload]\nbandwidth = \"100 Mb/s\"\n":                     `FILE:2: upload.bandwidth = 100 Mb/s has the unit "Mb", which may be bits: write "MB" for bytes`,
		"[store.s3]\nbucket = \"s3://my-bucket\"\n":                `FILE:2: store.s3.bucket = "s3://my-bucket" is a URL: use only the name, "my-bucket"`,
		"[store.gcs]\nbucket = \"gs://my-bucket/p\"\n":             `FILE:2: store.gcs.bucket = "gs://my-bucket/p" is a URL: use only the name, "my-bucket", and put the rest in store.prefix`,
		"[store]\nproxy = http://me:hush@proxy:3128\n":             `FILE:2: store.proxy = *** is not in quotes: write proxy = "..."`,
		"[cache]\nsize =\u00a0\"4 GiB\"\n":                         `FILE:2: cache.size is not TOML: expected value but found '\u00a0' instead: retype the spaces in this line: one is a no-break space, probably copied from a web page`,
		"[mount]\nsource = \"/m\xfcller\"\n":                       `FILE:2: mount.source is not TOML: invalid UTF-8 byte: 0xfc: save the file as UTF-8`,
		"[cache]\nsize = \"-1\"\nmemory = \"-1\"\n":                `FILE:3: cache.memory = "-1" is out of range: use 1 MiB to 1 TiB`,
		"[x]\nsecret = '''\nsize = hush:y\n[cache]\nsize = hush\n": `FILE:5: not TOML: unexpected EOF; expected "'''": correct this line`,
		"stor: x\n":                          `FILE:1: not TOML: expected '.' or '=', but got ':' instead: correct this line`,
		"[store\n":                           `FILE:2: not TOML: expected '.' or ']' to end table name, but got '\n' instead: correct this line`,
		"x = [1 2]\n":                        `FILE:1: not TOML: expected a comma (',') or array terminator (']'), but got '2': correct this line`,
		"x = hush\n":                         `FILE:1: not TOML: expected value but found *** instead: put the value in quotes`,
		"x =\u00a01\n":                       `FILE:1: not TOML: expected value but found '\u00a0' instead: retype the spaces in this line: one is a no-break space, probably copied from a web page`,
		"[retention]\ntiered_storage = no\n": `FILE:2: retention.tiered_storage = no is not valid TOML: write tiered_storage = false`,
		"[retention]\ntiered_storage = 2\n":  `FILE:2: retention.tiered_storage = 2 is neither true nor false: write true or false`,
	} {
		file := writeFile(t, text)
		c, err := Load(Input{File: file})
		if err == nil {
			err = c.Validate()
		}
		if err == nil || strings.ReplaceAll(err.Error(), file, "FILE") != want {
			t.Errorf("%s\ngot  %v\nwant %s", text, err, want)
		}
		if e, ok := errors.AsType[*Error](err); !ok || strings.Contains(e.Error(), "hush") {
			t.Errorf("%s\n%v is no *Error, or has a secret", text, err)
		}
	}
}

// A switch takes the usual words, in the file, in a topic rule, in a variable and in a flag.
func TestSwitchWords(t *testing.T) {
	for word, want := range map[string]bool{"no": false, "No": false, "OFF": false, "0": false, "yes": true, " on ": true, "1": true} {
		c := load(t, "[retention]\ntiered_storage = '"+word+"'\n[[retention.topic]]\nname = 'a'\ntiered_storage = '"+word+"'\n",
			[]string{"TIERFS_STORE_TAKE_OWNERSHIP=" + word}, Setting{"store.conditional_writes", word, "--flag"})
		if got := [...]bool{c.Retention.TieredStorage, c.Retention.Topic[0].TieredStorage, c.Store.TakeOwnership, c.Store.ConditionalWrites}; got != [...]bool{want, want, want, want} {
			t.Errorf("%q: %v", word, got)
		}
	}
	if load(t, "[retention]\ntiered_storage = 0\n", nil).Retention.TieredStorage {
		t.Error("0 is true")
	}
}

// TestFileInUTF16 checks that a file that an editor has saved as "Unicode" can be read.
func TestFileInUTF16(t *testing.T) {
	for name, order := range map[string]binary.AppendByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		text := []byte(name)
		for _, unit := range utf16.Encode([]rune("[mount]\r\nsource = \"/é\"\r\n")) {
			text = order.AppendUint16(text, unit)
		}
		if c := load(t, string(text), nil); c.Mount.Source != "/é" {
			t.Errorf("the source is %q", c.Mount.Source)
		}
	}
}

// TestWarnings checks that values that look like mistakes cause a warning. They remain accepted for
// compatibility.
func TestWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"[retention]\ndefault_local_retention_size = 50\n":                                     `FILE:2: retention.default_local_retention_size = 50 is 50 bytes, which is smaller than any segment: write "50 GiB" if you mean that, or "0" to evict every evictable segment`,
		"[retention]\ndefault_local_retention_size = 0\n":                                      "",
		"[retention]\ndefault_local_retention_size = 53687091200\n":                            "",
		"[retention]\ndefault_local_retention_size = \"1.000 GiB\"\n":                          `FILE:2: retention.default_local_retention_size = "1.000 GiB" is 1 GiB: write "1000 GiB" if you mean that`,
		"[store]\nshare = \"no\"\n":                                                            `FILE:2: store.share = "no" is the name of a group that shares objects: write "off" to turn sharing off`,
		"[store]\nshare = \"off\"\n":                                                           "",
		"[cache]\nsize = \"1.5 GiB\"\n":                                                        "",
		"[[retention.topic]]\nname = \"a\"\nlocal_retention_size = 7\n":                        `FILE:3: retention.topic.0.local_retention_size = 7 is 7 bytes, which is smaller than any segment: write "7 GiB" if you mean that, or "0" to evict every evictable segment`,
		"[[retention.topic]]\nname = \"orders,clicks\"\n":                                      `FILE:2: retention.topic.0.name = "orders,clicks" is a single topic name that contains a comma: write a rule for each topic`,
		"[[retention.topic]]\nname = \"*\"\n[[retention.topic]]\nname = \"orders-*\"\n":        `FILE:4: retention.topic.1.name = "orders-*" has no effect: put it before the rule for "*", which matches the same topics`,
		"[[retention.topic]]\nname = \"orders-?\"\n[[retention.topic]]\nname = \"orders-*\"\n": "",
	} {
		file := writeFile(t, text)
		c, err := Load(Input{File: file})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, d := range c.Warnings() {
			got += strings.ReplaceAll(d.Error(), file, "FILE")
		}
		if got != want {
			t.Errorf("%s\ngot  %s\nwant %s", text, got, want)
		}
	}
	c := load(t, "[retention]\ndefault_local_retention_size = 50\n", nil, Setting{"retention.default_local_retention_size", "50 GiB", "--x"})
	if d := c.Warnings(); len(d) > 0 {
		t.Errorf("an overridden value causes a warning: %v", d)
	}
}

// TestBelowAnotherTable checks that the error names the right section for a line that was appended
// to the file and so ended up in the last table.
func TestBelowAnotherTable(t *testing.T) {
	for table, key := range map[string]string{"[admin]\nlisten = \"\"\n": "admin.store", "[[retention.topic]]\nname = \"a\"\n": "retention.topic.0.store"} {
		file := writeFile(t, table+"store.url = \"s3://b\"\n")
		want := file + ":3: " + key + " is not a setting: in TOML, the keys after a [table] header belong to that table: move this line above the first table header"
		if _, err := Load(Input{File: file}); err == nil || err.Error() != want {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	}
}
