package config

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// documented is the file that operators are shown, with every default.
const documented = `
[mount]
source = ""
mountpoint = ""
layout = "auto"
writes = "auto"
disk_pacing = "auto"
read_ahead = "512 KiB"
state_dir = ""
generic_quiet_time = "60 s"
sidecar = false
[store]
backend = ""
volume = ""
take_ownership = false
share = "auto"
share_prefix = ""
prefix = "tierfs"
conditional_writes = true
verify_uploads = "auto"
compression = "off"
connection_idle_timeout = "5 s"
ca_file = ""
proxy = ""
[store.fs]
path = ""
[store.s3]
bucket = ""
region = ""
endpoint = ""
url_style = "auto"
access_key = ""
secret_key = ""
credentials_source = "auto"
role_arn = ""
external_id = ""
storage_class = ""
sse = ""
sse_kms_key = ""
[store.gcs]
bucket = ""
endpoint = ""
credentials_file = ""
[store.azure]
account = ""
container = ""
endpoint = ""
account_key = ""
[upload]
concurrency = 16
loop_backoff_max = "10 s"
segment_timeout = "90 s"
bandwidth = "unlimited"
[fetch]
concurrency = 96
timeout = "auto"
max_blocked = "auto"
busy_timeout = "300 ms"
bandwidth = "unlimited"
deny = []
memory = "auto"
[cache]
path = ""
size = "4 GiB"
size_percent = 20
max_objects = 100000
chunk_size = "8 MiB"
readahead_max = 32
low_watermark_percent = 80
trim_min_interval = "5 s"
memory = "64 MiB"
keep_scans = false
[retention]
tiered_storage = true
default_local_retention_age = "1 d"
default_local_retention_size = "unlimited"
disk_high_percent = 90
disk_low_percent = 80
accept_risks = []
delete_grace = "1 h"
delete_batch_per_pass = 300
delete_pending_per_partition = 5000
[backup]
enabled = false
interval = "1 m"
keep_deleted = "7 d"
history = "1 d"
[kafka]
bootstrap_servers = ""
command_config = ""
topic_configs = false
accept_plans = true
accept_plans_from = ""
auto_seed = true
auto_seed_timeout = "10 s"
[encryption]
identity_file = ""
identity_command = ""
recipients = []
decrypt_only = false
[housekeeping]
interval = "5 m"
idle_timeout = "10 s"
idle_threshold_rps = 10
request_quota = 5000
orphan_sweep_interval = "1 d"
orphan_min_age = "1 d"
manifest_upload_interval = "60 s"
recovery_test_interval = "30 min"
verify_interval = "1 d"
[admin]
listen = ""
[log]
level = "info"
file = ""
[prices]
currency = "USD"
storage_gib_month = 0
disk_gib_month = 0
writes_1000 = 0
reads_1000 = 0
received_gib = 0
`

// The documented file sets every key, each to its default.
func TestDefaultsAreTheDocumentedOnes(t *testing.T) {
	got := load(t, documented, nil)
	if diff := cmp.Diff(Default(), got, cmpopts.IgnoreUnexported(Config{}), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("defaults differ from the documented file (-default +documented):\n%s", diff)
	}
	for _, k := range Keys() {
		if o := got.Origin(k.Path); o.Source != FromFile {
			t.Errorf("%s is not documented", k.Path)
		}
	}
}
