package kafkaconf

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// ErrAddress reports a list that is empty, or has an entry that is not an address.
var ErrAddress = errors.New("not a HOST:PORT address")

// ParseAddresses returns the HOST:PORT addresses in a comma-separated list. It ignores spaces around an
// entry, empty entries, and a listener name such as "SSL://" before an address.
func ParseAddresses(list string) ([]string, error) {
	var addresses []string
	for entry := range strings.SplitSeq(list, ",") {
		address := strings.TrimSpace(entry)
		if address == "" {
			continue
		}
		if _, rest, ok := strings.Cut(address, "://"); ok {
			address = rest
		}
		host, port, err := net.SplitHostPort(address)
		n, _ := strconv.Atoi(port)
		if err != nil || host == "" || strings.ContainsAny(host, " \t@/") || n < 1 || n > 65535 {
			return nil, fmt.Errorf("%q is %w", entry, ErrAddress)
		}
		addresses = append(addresses, address)
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%q is %w", list, ErrAddress)
	}
	return addresses, nil
}
