package discovery

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"github.com/godistlock/distlock/internal/wire"
)

// MaxHost is the maximum length of a DNS host name, in bytes.
const MaxHost = 253

// SplitAddr parses hostport. The host may be empty (all addresses), and the port may be 0 (any free
// port).
func SplitAddr(hostport string) (host string, port int, err error) {
	if err := checkPrefix(hostport); err != nil {
		return "", 0, err
	}
	host, text, err := net.SplitHostPort(hostport)
	if err != nil {
		return "", 0, errors.New("it is not host:port, as in 10.0.0.7:7950, shop-1.internal:7950 or [fd00::7]:7950")
	}
	port, err = parsePort(text)
	if err != nil {
		return "", 0, err
	}
	if len(host) > MaxHost {
		return "", 0, fmt.Errorf("its host is longer than %d bytes", MaxHost)
	}
	_, err = netip.ParseAddr(host)
	isIP := err == nil
	for _, r := range host {
		inName := unicode.In(r, unicode.Letter, unicode.Digit, unicode.Mark) || strings.ContainsRune("-_.", r)
		// netip.ParseAddr has validated all of an IP address except its zone, which may contain any
		// character. Allow only printable characters other than spaces.
		inIP := isIP && unicode.IsPrint(r) && !unicode.IsSpace(r)
		if !inName && !inIP {
			return "", 0, fmt.Errorf("%q cannot be part of a host", r)
		}
	}
	return host, port, nil
}

func parsePort(text string) (int, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0, fmt.Errorf("port %q is not a number from 0 to 65535", text)
	}
	return int(n), nil
}

// checkPrefix returns a helpful error for two common mistakes: an unexpanded variable, and an
// address prefix that other programs accept but we don't.
func checkPrefix(addr string) error {
	scheme, _, isURL := strings.Cut(addr, "://")
	switch {
	case strings.Contains(addr, "$"):
		return errors.New("'$' cannot be part of an address, so a variable was not expanded")
	case isURL:
		return fmt.Errorf("it is a URL; remove the scheme %.16q", scheme+"://")
	case strings.HasPrefix(addr, "dnssrv+"), strings.HasPrefix(addr, "dnssrvnoa+"):
		return errors.New("'+' cannot be part of a name; remove the prefix, as in _distlock._tcp.shop.internal")
	case strings.HasPrefix(addr, "dns+"):
		return errors.New("'+' cannot be part of a host; remove the prefix, because every name is resolved")
	}
	return nil
}

// IsNetwork reports whether addr has a CIDR block in place of a host. Parse such an address with
// SplitNetwork, and any other with SplitAddr.
func IsNetwork(addr string) bool {
	ip, _, found := strings.Cut(strings.TrimPrefix(addr, "["), "/")
	_, err := netip.ParseAddr(strings.TrimSuffix(ip, "]"))
	return found && err == nil
}

// SplitNetwork parses an address such as 10.0.0.0/8:7950 or [fd00::/8]:7950. The port may be 0.
func SplitNetwork(addr string) (network netip.Prefix, port int, err error) {
	colon := max(0, strings.LastIndexByte(addr, ':'))
	network, err = netip.ParsePrefix(strings.NewReplacer("[", "", "]", "").Replace(addr[:colon]))
	if err != nil {
		return network, 0, errors.New("it is not network:port, as in 10.0.0.0/8:7950 or [fd00::/8]:7950")
	}
	port, err = parsePort(addr[colon+1:])
	return network, port, err
}

// Dialable returns an error if no other process could dial hostport. It does no DNS lookups.
func Dialable(hostport string) error {
	host, port, err := SplitAddr(hostport)
	if err != nil {
		return err
	}
	ip, _ := netip.ParseAddr(host)
	switch {
	case host == "" || ip.IsUnspecified():
		return errors.New("it stands for every address of a machine, so no peer can dial it")
	case ip.IsMulticast():
		return errors.New("it is a multicast address")
	case port == 0:
		return errors.New("port 0 means any free port, so no peer can dial it")
	}
	return nil
}

// ListensOnLoopback reports whether a listener bound to a is only reachable from this machine.
func ListensOnLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// LocalAddr returns an address at which this machine can dial a listener bound to a.
func LocalAddr(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	if !ok || !tcp.IP.IsUnspecified() {
		return a.String()
	}
	loop := net.IPv4(127, 0, 0, 1)
	if tcp.IP.To4() == nil {
		loop = net.IPv6loopback
	}
	return net.JoinHostPort(loop.String(), strconv.Itoa(tcp.Port))
}

var errNoPeer = errors.New("it is neither host:port, as in 10.0.0.7:7950, shop.internal:7950 or [fd00::7]:7950, " +
	"nor the name of a service in the DNS, as in _distlock._tcp.shop.internal")

// CheckPeer returns an error unless peer is a host:port or a DNS service (SRV) name. It does no DNS
// lookups.
func CheckPeer(peer string) error {
	if len(peer) > wire.MaxAddr {
		return fmt.Errorf("it has more than %d bytes", wire.MaxAddr)
	}
	if err := checkPrefix(peer); err != nil {
		return err
	}
	if IsNetwork(peer) {
		return errors.New("it is a network, which only Bind and Advertise accept")
	}
	if IsService(peer) {
		return checkService(peer)
	}
	if !strings.Contains(peer, ":") {
		return errNoPeer
	}
	return Dialable(peer)
}

// IsService reports whether peer is an SRV name, whose ports come from DNS. A host name may also
// begin with an underscore, but it is followed by a port.
func IsService(peer string) bool {
	if !strings.HasPrefix(peer, "_") {
		return false
	}
	_, rest, _ := strings.Cut(peer, ".")
	return strings.HasPrefix(rest, "_") || !strings.Contains(peer, ":")
}

// checkService checks that name has the form _service._proto.name (RFC 2782).
func checkService(name string) error {
	if strings.Contains(name, ":") {
		return errors.New("a service's name has no port: the DNS provides the port of each process; remove the port")
	}
	name = strings.TrimSuffix(name, ".")
	labels := strings.Split(name, ".")
	if len(labels) < 3 || !isUnderscoreLabel(labels[0]) || !isUnderscoreLabel(labels[1]) {
		return errNoPeer
	}
	if len(name) > MaxHost {
		return fmt.Errorf("it is longer than %d bytes", MaxHost)
	}
	for _, label := range labels {
		if label == "" || len(label) > maxLabel {
			return fmt.Errorf("one of its labels has %d bytes, but a label must have 1 to %d", len(label), maxLabel)
		}
		for _, r := range label {
			if !strings.ContainsRune(labelCharacters, r) {
				return fmt.Errorf("%q cannot be part of a service's name", r)
			}
		}
	}
	return nil
}

// isUnderscoreLabel reports whether label is an underscore followed by a word, such as _tcp.
func isUnderscoreLabel(label string) bool { return len(label) >= 2 && label[0] == '_' }

// labelCharacters are the characters allowed in each label of an SRV name.
const labelCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

// maxLabel is the maximum length of a DNS label (the part between two dots), in bytes.
const maxLabel = 63
