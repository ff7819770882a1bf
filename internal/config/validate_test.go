package config

import (
	"errors"
	"maps"
	"strings"
	"testing"
)

// wrongSetting is one invalid configuration.
type wrongSetting struct {
	file string
	env  string
	flag Setting
	want string // the complete one-line error
}

// TestWrong checks the error for each kind of mistake in the file, the environment or a flag.
func TestWrong(t *testing.T) {
	for name, tc := range wrongSettings() {
		t.Run(name, func(t *testing.T) {
			in := Input{File: writeFile(t, tc.file), Env: []string{tc.env}}
			if tc.flag.Path != "" {
				in.Flags = []Setting{tc.flag}
			}
			c, err := Load(in)
			if err == nil {
				err = c.Validate()
			}
			if _, ok := errors.AsType[*Error](err); !ok {
				t.Fatalf("got %v, want an *Error", err)
			}
			if got := strings.ReplaceAll(err.Error(), in.File, "FILE"); got != tc.want {
				t.Errorf("got  %s\nwant %s", got, tc.want)
			}
		})
	}
}

func wrongSettings() map[string]wrongSetting {
	all := map[string]wrongSetting{}
	for _, some := range []map[string]wrongSetting{wrongSyntax(), wrongKeys(), wrongVariablesAndFlags(), wrongSizes(), wrongValues()} {
		maps.Copy(all, some)
	}
	return all
}

// wrongSyntax returns values and files that cannot be parsed.
func wrongSyntax() map[string]wrongSetting {
	return map[string]wrongSetting{
		"unit": {
			file: "[fetch]\n\nbusy_timeout = \"300 ticks\"\n",
			want: `FILE:3: fetch.busy_timeout = 300 ticks is not a number with one of the units d, h, min, s or ms: write it like "300 ms", "5 s", "10 m" or "1 d"`,
		},
		"no unit": {
			file: "[fetch]\nbusy_timeout = 300\n",
			want: `FILE:2: fetch.busy_timeout = 300 is not a number with one of the units d, h, min, s or ms: write it like "300 ms", "5 s", "10 m" or "1 d"`,
		},
		"size": {
			file: "[cache]\nsize = \"4 gigs\"\n",
			want: `FILE:2: cache.size = 4 gigs is not a number with a unit such as kB, MiB or GiB: write it like "64 KiB", "8 MiB" or "4 GiB"`,
		},
		"word for a number": {
			file: "[upload]\nconcurrency = \"four\"\n",
			want: `FILE:2: upload.concurrency = four is not a whole number: write a whole number, such as 4`,
		},
		"fraction": {
			file: "[upload]\nconcurrency = 4.5\n",
			want: `FILE:2: upload.concurrency = 4.5 is not a whole number: write a whole number, such as 4`,
		},
		"first in the file": {
			file: "[upload]\nconcurrency = \"x\"\n[cache]\nsize = \"x\"\n",
			want: `FILE:2: upload.concurrency = x is not a whole number: write a whole number, such as 4`,
		},
		"no TOML": {
			file: "[cache]\nsize = 4 GiB\n",
			want: `FILE:2: cache.size = 4 GiB is not in quotes: write size = "4 GiB"`,
		},
		"secret": {
			file: "[store.s3]\nsecret_key = 12345\n",
			want: `FILE:2: store.s3.secret_key = *** is not a string in quotes: write it in quotes`,
		},
		"secret without quotes": {
			file: "[store.s3]\nsecret_key = hush\n",
			want: `FILE:2: store.s3.secret_key = *** is not in quotes: write secret_key = "..."`,
		},
		"secret of digits": {
			file: "[store.s3]\nsecret_key = 0123456789\n",
			want: `FILE:2: store.s3.secret_key = *** is not in quotes: write secret_key = "..."`,
		},
		"secret like a number": {
			file: "[store.s3]\nsecret_key = +0x1234\n",
			want: `FILE:2: store.s3.secret_key = *** is not in quotes: write secret_key = "..."`,
		},
		"secret with a backslash": {
			file: "[store.s3]\nsecret_key = \"hu\\\"sh\\xyz\"\n",
			want: `FILE:2: store.s3.secret_key is not TOML: expected two hexadecimal digits after '\x', but got *** instead: correct this line`,
		},
		"secret in a list of tables": {
			file: "[[store.s3]]\nsecret_key = \"hush\"\n",
			want: `FILE:1: store.s3 is a table, not a value: start a line with [store.s3]`,
		},
		"the same key twice": {
			file: "[cache]\nsize = \"1 GiB\"\nsize = \"2 GiB\"\n",
			want: `FILE:3: not TOML: Key 'cache.size' has already been defined: keep one definition, and move the settings of one table together`,
		},
	}
}

// wrongKeys returns unknown keys and invalid tables.
func wrongKeys() map[string]wrongSetting {
	return map[string]wrongSetting{
		"unknown key": {
			file: "[cache]\nsize = \"1 GiB\"\nchunksize = \"8 MiB\"\n",
			want: `FILE:3: cache.chunksize is not a setting: did you mean cache.chunk_size?`,
		},
		"unknown table": {
			file: "# x\n[cahce]\nsize = \"1 GiB\"\n",
			want: `FILE:2: cahce is not a setting: did you mean cache?`,
		},
		"far from any": {
			file: "zookeeper = \"z\"\n",
			want: "FILE:1: zookeeper is not a setting: remove it; `tierfs config` lists all settings",
		},
		"unknown key of a topic": {
			file: "[[retention.topic]]\nname = \"a\"\n[[retention.topic]]\nname = \"b\"\ncompacted = true\n",
			want: "FILE:5: retention.topic.1.compacted is not a setting: remove it; `tierfs config` lists all settings",
		},
		"value for a table": {
			file: "store = \"s3\"\n",
			want: `FILE:1: store = s3 is a table, not a value: start a line with [store]`,
		},
		"table for a list": {
			file: "[retention.topic]\nname = \"a\"\n",
			want: `FILE:1: retention.topic is not a list of tables: start each entry with [[retention.topic]]`,
		},
		"topic without a name": {
			file: "[[retention.topic]]\nlocal_retention_age = \"1 d\"\n",
			want: `retention.topic.0.name = "" is missing: name the topics, such as name = "orders-*"`,
		},
		"topic with brackets": {
			file: "[[retention.topic]]\nname = \"a[0-9]\"\n",
			want: `FILE:2: retention.topic.0.name = "a[0-9]" is not a valid pattern: use * for any characters and ? for one`,
		},
	}
}

// wrongVariablesAndFlags returns mistakes in variables and flags.
func wrongVariablesAndFlags() map[string]wrongSetting {
	return map[string]wrongSetting{
		"variable": {
			env:  "TIERFS_CACHE_SIZE=big",
			want: `TIERFS_CACHE_SIZE: cache.size = big is not a number with a unit such as kB, MiB or GiB: write it like "64 KiB", "8 MiB" or "4 GiB"`,
		},
		"empty variable": {
			env:  "TIERFS_CACHE_SIZE=",
			want: `TIERFS_CACHE_SIZE: cache.size = "" is not a number with a unit such as kB, MiB or GiB: write it like "64 KiB", "8 MiB" or "4 GiB"`,
		},
		"unknown variable": {
			env:  "TIERFS_CACHE_SIZ=1 GiB",
			want: `TIERFS_CACHE_SIZ: is not a setting: did you mean TIERFS_CACHE_SIZE?`,
		},
		"unknown variable of a table": {
			env:  "TIERFS_CACHE_ENTIRELY_DIFFERENT=1",
			want: "TIERFS_CACHE_ENTIRELY_DIFFERENT: is not a setting: remove it; `tierfs config` lists all settings",
		},
		"slip in the table": {
			env:  "TIERFS_CAHCE_SIZE=1 GiB",
			want: `TIERFS_CAHCE_SIZE: is not a setting: did you mean TIERFS_CACHE_SIZE?`,
		},
		"flag": {
			flag: Setting{"retention.tiered_storage", "maybe", "--retention-tiered-storage"},
			want: `--retention-tiered-storage: retention.tiered_storage = maybe is neither true nor false: write true or false`,
		},
	}
}

// wrongSizes returns numbers that are invalid alone or in combination.
func wrongSizes() map[string]wrongSetting {
	return map[string]wrongSetting{
		"chunk size not a multiple": {
			file: "[cache]\nchunk_size = \"5 MB\"\n",
			want: `FILE:2: cache.chunk_size = "5 MB" is not a multiple of 4096: use whole MiB`,
		},
		"chunk size too large": {
			file: "[cache]\nchunk_size = \"128 MiB\"\n",
			want: `FILE:2: cache.chunk_size = "128 MiB" is out of range: use 1 MiB to 64 MiB`,
		},
		"cache smaller than two chunks": {
			file: "[cache]\nsize = \"8 MiB\"\n",
			want: `FILE:2: cache.size = "8 MiB" is too small: use at least two chunks, 16 MiB, or "unlimited"`,
		},
		"percentage": {
			file: "[cache]\nsize_percent = 101\n",
			want: `FILE:2: cache.size_percent = 101 is out of range: use 1 to 100`,
		},
		"low above high": {
			file: "[retention]\ndisk_low_percent = 95\n",
			want: `FILE:2: retention.disk_low_percent = 95 is not below disk_high_percent: use less than 90`,
		},
		"word where it has no meaning": {
			file: "[upload]\nloop_backoff_max = \"block\"\n",
			want: `FILE:2: upload.loop_backoff_max = "block" is out of range: use 100 ms to 1 h`,
		},
		"unlimited cache memory": {
			file: "[cache]\nmemory = \"unlimited\"\n",
			want: `FILE:2: cache.memory = "unlimited" is out of range: use 1 MiB to 1 TiB`,
		},
		"rate": {
			file: "[upload]\nbandwidth = \"10 B/s\"\n",
			want: `FILE:2: upload.bandwidth = "10 B/s" is too low: use 64 KiB/s or more, or "unlimited"`,
		},
		"blocked": {
			file: "[fetch]\nmax_blocked = 0\n",
			want: `FILE:2: fetch.max_blocked = 0 is out of range: use 1 or more, or "auto"`,
		},
	}
}

// wrongValues returns invalid string values.
func wrongValues() map[string]wrongSetting {
	return map[string]wrongSetting{
		"archive": {
			file: "[store.s3]\nstorage_class = \"glacier\"\n",
			want: `FILE:2: store.s3.storage_class = "glacier" is an archive storage class: objects cannot be read until they are restored: use a class with immediate access, such as "STANDARD_IA" (each object is billed for at least 30 days, and reads have a retrieval fee) or "GLACIER_IR" (90 days)`,
		},
		"layout": {
			file: "[mount]\nlayout = \"redpanda\"\n",
			want: `FILE:2: mount.layout = "redpanda" is not known: use one of ["auto" "kafka" "iggy" "generic"]`,
		},
		"unknown backend": {
			file: "[store]\nbackend = \"swift\"\n",
			want: `FILE:2: store.backend = "swift" is not known: use one of ["fs" "s3" "gcs" "azure"]`,
		},
		"half a pair of keys": {
			file: "[store.s3]\nsecret_key = \"hush\"\n",
			want: `store.s3.access_key = "" is missing: set it together with store.s3.secret_key`,
		},
		"endpoint": {
			file: "[store.s3]\nendpoint = \"minio:9000\"\n",
			want: `FILE:2: store.s3.endpoint = "minio:9000" does not begin with https:// or http://: use the form "https://host:9000"`,
		},
		"endpoint with a password": {
			file: "[store.s3]\nendpoint = \"https://me:hush@minio:9000\"\n",
			want: `FILE:2: store.s3.endpoint = *** contains credentials or a query: use the form "https://host:9000"`,
		},
		"endpoint with a signature": {
			file: "[store.azure]\nendpoint = \"https://a.blob.core.windows.net/?sig=hush\"\n",
			want: `FILE:2: store.azure.endpoint = *** contains credentials or a query: use the form "https://account.blob.core.windows.net"`,
		},
		"endpoint of gcs": {
			file: "[store.gcs]\nendpoint = \"127.0.0.1:4443\"\n",
			want: `FILE:2: store.gcs.endpoint = "127.0.0.1:4443" does not begin with https:// or http://: use the form "https://host:443", or "" for storage.googleapis.com`,
		},
		"credentials in the clear": {
			file: "[store.gcs]\nendpoint = \"http://127.0.0.1:4443\"\ncredentials_file = \"/f\"\n",
			want: `FILE:3: store.gcs.credentials_file = "/f" would be used without TLS: use https in store.gcs.endpoint, or remove this setting`,
		},
		"prefix": {
			file: "[store]\nprefix = \"/kafka/\"\n",
			want: `FILE:2: store.prefix = "/kafka/" is not a valid key prefix: use names joined by "/", without a leading or trailing slash`,
		},
		"volume": {
			file: "[store]\nvolume = \"../x\"\n",
			want: `FILE:2: store.volume = "../x" is not a valid name: use up to 63 letters, digits, dots, dashes and underscores, starting with a letter or digit`,
		},
		"listen": {
			file: "[admin]\nlisten = \"9464\"\n",
			want: `FILE:2: admin.listen = "9464" is not an address: write it like "127.0.0.1:9464", or "" for none`,
		},
		"listen port": {
			file: "[admin]\nlisten = \"127.0.0.1:94644\"\n",
			want: `FILE:2: admin.listen = "127.0.0.1:94644" has a port that is out of range: use a port from 0 to 65535`,
		},
		"role": {
			file: "[store.s3]\nrole_arn = \"arn:aws:iam::123456789012:user/tierfs\"\n",
			want: `FILE:2: store.s3.role_arn = "arn:aws:iam::123456789012:user/tierfs" is not the ARN of a role: name the role to assume, in the form "arn:aws:iam::123456789012:role/name"`,
		},
	}
}

// Validate refuses only ports at which no mount can listen. Load accepts them all, because a new
// daemon loads the settings of its predecessor at an upgrade.
func TestListenPort(t *testing.T) {
	for address, valid := range map[string]bool{
		"127.0.0.1:0": true, "127.0.0.1:65535": true, ":9464": true, "[::1]:09464": true, ":+9464": true,
		"localhost:http": true, ":9pfs": true,
		":65536": false, "[::1]:-1": false, ":99999999999999999999": false,
	} {
		c, err := Load(Input{File: writeFile(t, "[admin]\nlisten = \""+address+"\"\n")})
		if err != nil {
			t.Fatal(err)
		}

		err = c.Validate()
		if (err == nil) != valid {
			t.Errorf("%s: got %v, want valid = %t", address, err, valid)
		}
	}
}

func TestRoleARN(t *testing.T) {
	for arn, valid := range map[string]bool{
		"arn:aws:iam::123456789012:role/tierfs":         true,
		"arn:aws-cn:iam::123456789012:role/path/tierfs": true,
		"arn:aws:iam:::role/tierfs":                     true, // Ceph
		"arn:aws:iam::tenant:role/tierfs":               true, // Ceph
		"arn:minio:iam:::role/tierfs":                   true,
		"arn:minio:iam:::tierfs":                        true,
		"arn:xxx:xxx:xxx:xxxx":                          true, // MinIO ignores the role

		"arn:aws:iam::123456789012:instance-profile/tierfs": false,
		"arn:aws-us-gov:iam::123456789012:user/role/tierfs": false,
		"arn:aws:iam::123456789012:root":                    false,
		"arn:aws:iam::123456789012:role/":                   false,
	} {
		c := Default()
		c.Store.S3.RoleARN = arn

		err := c.Validate()
		if (err == nil) != valid {
			t.Errorf("%s: got %v, want valid = %t", arn, err, valid)
		}
	}
}

func TestRoleARNIgnoresSurroundingSpace(t *testing.T) {
	const arn = "arn:aws:iam::123456789012:role/tierfs"
	for source, c := range map[string]*Config{
		FromFile: load(t, "[store.s3]\nrole_arn = \""+arn+" \"\n", nil),
		FromEnv:  load(t, "", []string{"TIERFS_STORE_S3_ROLE_ARN=" + arn + "\n"}),
		FromFlag: load(t, "", nil, Setting{Path: "store.s3.role_arn", Value: arn + "\t"}),
	} {
		if c.Store.S3.RoleARN != arn {
			t.Errorf("%s: got %q", source, c.Store.S3.RoleARN)
		}
	}
}

// For each backend, a missing or wrong location is reported with the setting, its line
// and the remedy.
func TestCheckStore(t *testing.T) {
	for file, want := range map[string]string{
		"":                            "store.backend is missing: name a store, such as --store fs:/dir or --store s3://bucket/prefix",
		"[store]\nbackend = \"fs\"\n": "FILE:2: store.fs.path is missing: name the store's directory, or use --store fs:/dir",
		"[store]\nbackend = \"fs\"\n[store.fs]\npath = \"rel\"\n":        "FILE:4: store.fs.path = rel is not an absolute path: use a path that starts with /",
		"[store]\nbackend = \"s3\"\n":                                    "FILE:2: store.s3.bucket is missing: name the bucket, or use --store s3://bucket/prefix",
		"[store]\nbackend = \"gcs\"\n":                                   "FILE:2: store.gcs.bucket is missing: name the bucket, or use --store gs://bucket/prefix",
		"[store]\nbackend = \"fs\"\n[store.fs]\npath = \"/abs\"\n":       "",
		"[store]\nbackend = \"azure\"\n":                                 "FILE:2: store.azure.account is missing: name the account, or use --store az://account/container/prefix",
		"[store]\nbackend = \"azure\"\n[store.azure]\naccount = \"a\"\n": "FILE:2: store.azure.container is missing: name the container, or use --store az://account/container/prefix",
	} {
		path := writeFile(t, file)
		c, err := Load(Input{File: path})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if err := c.CheckStore(); err != nil {
			got = strings.ReplaceAll(err.Error(), path, "FILE")
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
