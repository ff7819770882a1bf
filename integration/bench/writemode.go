package main

import "strings"

// writebackSetting is the line of [mount] that gives a benchmark the write mode of a replicated
// cluster. Its single broker would write through by default.
const writebackSetting = "writes = \"writeback\"\n"

// withWriteback adds writebackSetting to lines of [mount] that name no write mode.
func withWriteback(mount string) string {
	if strings.Contains(mount, "writes = ") {
		return mount
	}
	return writebackSetting + mount
}
