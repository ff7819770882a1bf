package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/mountinfo"
)

func TestOmittedMountPoint(t *testing.T) {
	tierfs := func(point, volume string) mountinfo.Mount {
		return mountinfo.Mount{Point: point, Type: mountinfo.FSType, Source: volume}
	}
	disk := mountinfo.Mount{Point: "/a", Type: "ext4", Source: "/dev/sda"}
	for name, c := range map[string]struct {
		table       []mountinfo.Mount
		point, fail string
	}{
		"none":       {table: []mountinfo.Mount{disk}, fail: "no tierfs is mounted"},
		"one":        {table: []mountinfo.Mount{disk, tierfs("/a", "1")}, point: "/a"},
		"bind mount": {table: []mountinfo.Mount{tierfs("/a", "1"), tierfs("/b", "1")}, point: "/a"},
		"several":    {table: []mountinfo.Mount{tierfs("/a", "1"), tierfs("/b", "2")}, fail: "name one of them: /a, /b"},
	} {
		var stderr strings.Builder
		p := program{stderr: &stderr, mountTable: func() ([]mountinfo.Mount, error) { return c.table, nil }}
		point, err := p.mountArgument(nil)
		if c.fail != "" && (exitStatus(err) != 2 || !strings.Contains(err.Error(), c.fail)) {
			t.Errorf("%s: got %q, %v; want a usage error with %q", name, point, err, c.fail)
		}
		if c.fail == "" && (err != nil || point != c.point || stderr.String() != "using the mount "+c.point+"\n") {
			t.Errorf("%s: got %q, %v, and the note %q", name, point, err, &stderr)
		}
		if point, err := p.mountArgument([]string{"/given"}); point != "/given" || err != nil {
			t.Errorf("%s: an argument became %q, %v", name, point, err)
		}
	}
}
