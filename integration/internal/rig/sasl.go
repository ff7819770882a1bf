package rig

import (
	"fmt"
	"os"
)

// ConnectSASL connects the daemon to the SASL_SSL listener of its broker, from the next mount on. It
// returns the path of the client.properties file. The rig needs Options.TLS, and
// kafkaserver.SASLProperties in Options.Broker, but not Options.Connect.
func (r *Rig) ConnectSASL(user, password string) (string, error) {
	file, err := r.Broker.ClientProperties(user, password)
	if err != nil {
		return "", err
	}
	settings, err := os.ReadFile(r.Daemon.Config())
	if err != nil {
		return "", err
	}
	settings = fmt.Appendf(settings, "\n[kafka]\nbootstrap_servers = %q\ncommand_config = %q\n", r.Broker.SecureBootstrap(), file)
	return file, os.WriteFile(r.Daemon.Config(), settings, 0o600)
}
