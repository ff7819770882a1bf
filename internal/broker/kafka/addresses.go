package kafka

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// AddressError reports a list that is empty, or has an entry that is not an address.
type AddressError struct{ Entry, Problem string }

func (e *AddressError) Error() string {
	return fmt.Sprintf("%q is not a HOST:PORT address: it %s", e.Entry, e.Problem)
}

// ParseAddresses returns the HOST:PORT addresses in a comma-separated list. It ignores spaces and quotes
// around an entry, empty entries, a listener name such as "SSL://" before an address, and a slash after it.
func ParseAddresses(list string) ([]string, error) {
	var addresses []string
	for entry := range strings.SplitSeq(list, ",") {
		address := strings.Trim(strings.TrimSpace(entry), `"'`)
		if address == "" {
			continue
		}
		if _, rest, ok := strings.Cut(address, "://"); ok {
			address = strings.TrimSuffix(rest, "/")
		}
		if problem := addressProblem(address); problem != "" {
			return nil, &AddressError{entry, problem}
		}
		addresses = append(addresses, address)
	}
	if len(addresses) == 0 {
		return nil, &AddressError{list, "is empty"}
	}
	return addresses, nil
}

// addressProblem returns what is wrong with an address, or "".
func addressProblem(address string) string {
	host, port, err := net.SplitHostPort(address)
	n, _ := strconv.Atoi(port)
	switch {
	case strings.ContainsAny(address, " \t\r\n;") && strings.Count(address, ":") > 1:
		return "needs a comma between its addresses"
	case strings.ContainsAny(address, " \t\r\n@/=\"'"):
		return "has more than a host and a port"
	case err != nil || port == "":
		return "has no port"
	case host == "":
		return "has no host"
	case n < 1 || n > 65535:
		return "has a port that is not a number from 1 to 65535"
	}
	return ""
}
