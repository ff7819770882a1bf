// Package kafkaconn creates a Kafka client from a list of bootstrap servers and a client.properties
// file, as Kafka's own tools take them. No error of this package contains a secret.
package kafkaconn

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
)

// New returns a client for a comma-separated list of bootstrap servers. file is the path of a
// client.properties file, or "" for a connection without TLS and SASL. The options in extra
// override the defaults. New reads files but sends no request. The caller closes the client.
func New(bootstrap, file string, extra ...kgo.Opt) (*kgo.Client, error) {
	seeds, err := kafkaconf.ParseAddresses(bootstrap)
	if err != nil {
		return nil, err
	}
	// A server that is down must not be the first choice of every new client.
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	opts, err := options(file)
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(slices.Concat(opts, []kgo.Opt{kgo.SeedBrokers(seeds...)}, extra)...)
}

// Check returns the error that [New] would return for a client.properties file.
func Check(file string) error {
	_, err := options(file)
	return err
}

func options(file string) ([]kgo.Opt, error) {
	p := &properties{}
	if file != "" {
		raw, err := readFile(file)
		if err != nil {
			return nil, err
		}
		if p, err = parseProperties(file, raw); err != nil {
			return nil, err
		}
	}
	useTLS, useSASL, err := p.protocol()
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.ClientID(cmp.Or(p.get("client.id"), "tierfs")), kgo.DisableClientMetrics()}
	if useSASL {
		mechanism, err := p.mechanism()
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(mechanism))
	}
	if err := p.checkKeys(useTLS, useSASL); err != nil {
		return nil, err
	}
	d := &dialer{}
	if useTLS {
		if d, err = p.tlsDialer(); err != nil {
			return nil, err
		}
	}
	return append(opts, kgo.Dialer(d.dial)), nil
}

const keyProtocol = "security.protocol"

// protocol returns the security layers that the file turns on.
func (p *properties) protocol() (useTLS, useSASL bool, err error) {
	// A provider can supply any other value, so it is the first thing to report.
	if p.get("config.providers") != "" {
		return false, false, p.errorf("config.providers", "is not supported; write the values into the file")
	}
	switch strings.ToUpper(p.get(keyProtocol)) {
	case "":
		for _, key := range slices.Concat(saslKeys, tlsKeys) {
			if p.get(key) != "" {
				return false, false, p.errorf(key, "has no effect without %s; set that to SSL, SASL_SSL or SASL_PLAINTEXT", keyProtocol)
			}
		}
		// Any other security setting is a mistake too, such as a misspelled security.protocol.
		return false, false, p.checkKeys(true, true)
	case "PLAINTEXT":
		return false, false, nil
	case "SSL":
		return true, false, nil
	case "SASL_PLAINTEXT":
		return false, true, nil
	case "SASL_SSL":
		return true, true, nil
	}
	return false, false, p.unsupported(keyProtocol, "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
}

// harmless lists the prefixes of security settings that have no effect on a Java client either,
// with the mechanisms that this package supports.
var harmless = []string{
	"sasl.kerberos.", "sasl.oauthbearer.", "sasl.login.refresh.", "sasl.login.retry.", "sasl.login.connect.", "sasl.login.read.",
	"sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol", "security.inter.broker.protocol",
	"ssl.client.auth", "ssl.secure.random.implementation",
}

// checkKeys refuses the security settings that this package does not implement. Like Kafka's
// clients, it ignores the settings of a layer that is off.
func (p *properties) checkKeys(useTLS, useSASL bool) error {
	known := slices.Concat([]string{keyProtocol}, saslKeys, tlsKeys)
	for _, key := range slices.Sorted(maps.Keys(p.entries)) {
		layer, _, _ := strings.Cut(strings.ToLower(key), ".")
		relevant := layer == "security" || layer == "ssl" && useTLS || layer == "sasl" && useSASL
		startsWith := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		if !relevant || p.get(key) == "" || slices.Contains(known, key) || slices.ContainsFunc(harmless, startsWith) {
			continue
		}
		name := key
		if i := strings.Index(key, "password"); i >= 0 { // without a separator, the password is part of the key
			name = key[:i+len("password")]
		}
		if name != key {
			name += "..."
		}
		return fmt.Errorf("%s:%d: %s is not supported; remove it, or see docs/reference/kafka-connection.md for the supported settings",
			p.file, p.entries[key].line, name)
	}
	return nil
}
