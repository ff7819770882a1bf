package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
)

// connectionSettings are the settings with which a command reaches the store. An entry that ends
// with a dot stands for a whole table.
const connectionSettings = "store.backend store.prefix store.connection_idle_timeout store.ca_file store.proxy " +
	"store.fs. store.s3. store.gcs. store.azure. "

// readSettings are the settings with which a command reads the objects of a store.
const readSettings = connectionSettings + "store.share_prefix encryption.identity_file encryption.identity_command "

// adviceSettings are the settings that complete the Kafka commands in a printed advice.
const adviceSettings = "kafka.bootstrap_servers kafka.command_config "

// commandSettings lists the settings that each command uses. Other commands use all settings.
var commandSettings = map[string]string{
	"probe":   connectionSettings,
	"cat":     readSettings + adviceSettings,
	"serve":   readSettings + "admin.listen cache. log.level fetch.concurrency fetch.bandwidth fetch.memory",
	"gc":      readSettings,
	"attach":  readSettings + "encryption.decrypt_only",
	"topics":  readSettings + adviceSettings,
	"offsets": readSettings,
	"realign": readSettings + "encryption.decrypt_only",
	"status":  readSettings + adviceSettings,
	"restore": readSettings + adviceSettings + "encryption.decrypt_only store.take_ownership",
	"check":   readSettings + adviceSettings + "encryption.decrypt_only store.share store.take_ownership mount.layout mount.generic_quiet_time",

	"keys list":   readSettings,
	"keys add":    readSettings,
	"keys remove": readSettings,
	"keys rotate": readSettings + "encryption.recipients",
}

// affects reports whether a setting has an effect on a command.
func affects(k config.Key, command string) bool {
	used, limited := commandSettings[command]
	return !limited || listsSetting(used, k.Path)
}

// listsSetting reports whether a list of settings and sections has a setting.
func listsSetting(list, setting string) bool {
	return slices.ContainsFunc(strings.Fields(list), func(path string) bool {
		inSection := strings.HasSuffix(path, ".") && strings.HasPrefix(setting, path)
		return setting == path || inSection
	})
}

// hideUnusedFlags hides flags of addSettingFlags that duplicate another flag or argument, or that
// matter to the command only in rare cases.
func hideUnusedFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.Flags().Lookup(name).Hidden = true
	}
}
