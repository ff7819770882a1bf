package cgroup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// The lowest limit applies, across both cgroup versions and all ancestors that are visible in a
// container.
func TestLowest(t *testing.T) {
	const none = "9223372036854771712\n"
	for name, tc := range map[string]struct {
		groups string
		files  map[string]string // below the mounts v1 and v2
		want   int64
		where  string
	}{
		"version 1": {"4:cpu,memory:/a/b\n", map[string]string{"v1/a/b/memory.limit_in_bytes": "1000\n", "v1/a/memory.limit_in_bytes": "2000\n"}, 1000, "v1/a/b/memory.limit_in_bytes"},
		"of a group above": {"4:memory:/a/b\n", map[string]string{
			"v1/a/b/memory.limit_in_bytes": none, "v1/a/memory.limit_in_bytes": "2000\n", "v1/a/b/memory.stat": "cache 7\nhierarchical_memory_limit 2000\n",
		}, 2000, "v1/a/memory.limit_in_bytes"},
		"of a group above the container": {"4:memory:/docker/id\n", map[string]string{
			"v1/memory.limit_in_bytes": none, "v1/memory.stat": "cache 7\nhierarchical_memory_limit 3000\n",
		}, 3000, "v1/memory.stat"},
		"of another controller":            {"3:cpu:/a\n4:memory:/\n", map[string]string{"v1/a/memory.limit_in_bytes": "1000\n", "v1/memory.limit_in_bytes": none}, 0, ""},
		"version 2":                        {"0::/a/b\n", map[string]string{"v2/a/b/memory.max": "max\n", "v2/a/memory.max": "2000\n", "v2/memory.max": "max\n"}, 2000, "v2/a/memory.max"},
		"slowed before":                    {"0::/a\n", map[string]string{"v2/a/memory.max": "2000\n", "v2/a/memory.high": "1500\n"}, 1500, "v2/a/memory.high"},
		"outside of the container's group": {"0::/../other\n", map[string]string{"v2/memory.max": "2000\n"}, 2000, "v2/memory.max"},
		"both versions":                    {"4:memory:/a\n0::/\n", map[string]string{"v1/a/memory.limit_in_bytes": "1000\n", "v2/cgroup.procs": "1\n"}, 1000, "v1/a/memory.limit_in_bytes"},
		"no limit":                         {"0::/\n", nil, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			for file, text := range tc.files {
				file = filepath.Join(top, file)
				if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			got := lowest(tc.groups, []mountinfo.Mount{{Type: "cgroup", Point: top + "/v1"}, {Type: "cgroup2", Point: top + "/v2"}, {Type: "ext4", Point: "/"}})
			if where := strings.TrimPrefix(got.File, top+"/"); got.Bytes != tc.want || where != tc.where {
				t.Errorf("%d in %q, want %d in %q", got.Bytes, where, tc.want, tc.where)
			}
		})
	}
}

// The page cache may use the memory that a cgroup and its descendants do not use otherwise.
func TestForCache(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"version 1": {
			"memory.limit_in_bytes": "1000\n", "memory.usage_in_bytes": "900\n",
			"memory.stat": "inactive_file 1\nactive_file 2\ntotal_inactive_file 200\ntotal_active_file 100\ntotal_unevictable 50\n",
		},
		"version 2": {"memory.max": "1000\n", "memory.current": "900\n", "memory.stat": "anon 600\ninactive_file 200\nactive_file 100\n"},
	} {
		dir := t.TempDir()
		for file, text := range files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := (MemoryLimit{1000, filepath.Join(dir, "memory.max")}).ForCache(); got != 400 || err != nil {
			t.Errorf("%s: %d, %v, want 400", name, got, err)
		}
	}
}
