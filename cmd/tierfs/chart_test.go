package main

import (
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

// notInChart are the settings that the chart's values must not have, apart from secrets: the chart
// sets them itself, or one value must not apply to every broker, or a pod cannot use them.
var notInChart = strings.Fields(`mount.source mount.mountpoint mount.sidecar admin.listen log.file
	store.backend store.fs.path store.take_ownership store.volume store.s3.access_key encryption.identity_command
	store.prefix store.s3.bucket store.gcs.bucket store.azure.account store.azure.container`)

// schemaNode is the part of a JSON schema that names keys.
type schemaNode struct {
	Properties map[string]schemaNode
	Items      *schemaNode
}

func (n schemaNode) keys(path string) (all []string) {
	if n.Items != nil {
		return n.Items.keys(path)
	}
	if n.Properties == nil {
		return []string{path[1:]}
	}
	for name, child := range n.Properties {
		all = append(all, child.keys(path+"."+name)...)
	}
	return all
}

// TestChartSchema checks that the Helm chart accepts the settings of package config, and no others.
func TestChartSchema(t *testing.T) {
	content, err := os.ReadFile("../../packaging/helm/tierfs/values.schema.json")
	must(t, err)
	var schema schemaNode
	must(t, json.Unmarshal(content, &schema))
	got := schema.Properties["settings"].keys("")
	var want []string
	for _, k := range config.Keys() {
		if !k.Secret && !slices.Contains(notInChart, k.Path) {
			want = append(want, k.Path)
		}
	}
	for field := range reflect.TypeFor[config.Topic]().Fields() {
		want = append(want, "retention.topic."+field.Tag.Get("toml"))
	}
	for _, key := range want {
		if !slices.Contains(got, key) {
			t.Errorf("add the setting %s to values.schema.json, or to notInChart", key)
		}
	}
	for _, key := range got {
		if !slices.Contains(want, key) {
			t.Errorf("remove %s from values.schema.json", key)
		}
	}
}

// TestChartVersion checks that the chart, the manifests and their manual name this version's image.
func TestChartVersion(t *testing.T) {
	content, err := os.ReadFile("VERSION")
	must(t, err)
	want := strings.TrimSuffix(strings.TrimSpace(string(content)), "-dev")
	versions := regexp.MustCompile(`(?m)(?:tierfs:|^version: |^appVersion: )([0-9][-\w.]*)`)
	for _, name := range []string{
		"packaging/helm/tierfs/Chart.yaml", "packaging/helm/tierfs/values.yaml", "packaging/kubernetes/statefulset.yaml",
		"packaging/kubernetes/restore.yaml", "packaging/kubernetes/attach.yaml", "packaging/compose/compose.yaml", "docs/kubernetes.md",
	} {
		content, err := os.ReadFile("../../" + name)
		must(t, err)
		found := versions.FindAllStringSubmatch(string(content), -1)
		if len(found) == 0 || slices.ContainsFunc(found, func(match []string) bool { return match[1] != want }) {
			t.Errorf("%s has the versions %q, want %s", name, found, want)
		}
	}
}
