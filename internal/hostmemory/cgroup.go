package hostmemory

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// unlimited is the threshold above which we treat a cgroup's memory limit as absent. cgroup v1
// reports "no limit" as an even larger number, which varies with the page size.
const unlimited = 1 << 62

// A Cgroup is a process's location in the cgroup hierarchy that has the memory controller.
type Cgroup struct {
	Dir       string // absolute path of the cgroup's directory
	LimitFile string // name of the file containing the OOM kill limit
	mount     string // where the hierarchy is mounted: Dir or its highest visible ancestor
}

// FindCgroup returns this process's cgroup. root is the root of the file system.
func FindCgroup(root fs.FS) (_ Cgroup, found bool) {
	name, isV1 := cgroupName(root)
	// A path containing ".." means that the cgroup is outside our cgroup namespace.
	if name == "" || slices.Contains(strings.Split(name, "/"), "..") {
		return Cgroup{}, false
	}
	limitFile := "memory.max"
	if isV1 {
		limitFile = "memory.limit_in_bytes"
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.Lines(readText(root, "/proc/self/mountinfo")) {
		// A mountinfo line has these fields: ID, parent, device, root, mount point, some that we ignore,
		// "-", type, source, options.
		front, back, _ := strings.Cut(line, " - ")
		mount := strings.Fields(front)
		if len(mount) < 5 || !isMemoryHierarchy(strings.Fields(back), isV1) {
			continue
		}
		top := strings.TrimSuffix(unescape(mount[3]), "/")
		point := unescape(mount[4])
		if below, isVisible := strings.CutPrefix(name+"/", top+"/"); isVisible {
			return Cgroup{Dir: path.Join(point, below), LimitFile: limitFile, mount: point}, true
		}
	}
	return Cgroup{}, false
}

// cgroupName returns this process's path in the memory controller's hierarchy. It prefers v1,
// because on a host with both versions, v2 only gets the controllers that v1 doesn't use.
func cgroupName(root fs.FS) (name string, isV1 bool) {
	for line := range strings.SplitSeq(readText(root, "/proc/self/cgroup"), "\n") {
		fields := strings.SplitN(line, ":", 3) // ID, controllers, path
		switch {
		case len(fields) < 3:
		case listsMemory(fields[1]):
			return fields[2], true
		case fields[0] == "0":
			name = fields[2]
		}
	}
	return name, false
}

// isMemoryHierarchy reports whether a mount's type, source and options identify it as the memory
// controller's hierarchy.
func isMemoryHierarchy(fields []string, isV1 bool) bool {
	if len(fields) == 0 {
		return false
	}
	if isV1 {
		return fields[0] == "cgroup" && listsMemory(fields[len(fields)-1])
	}
	return fields[0] == "cgroup2"
}

func listsMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// cgroupLimit returns the lowest limit on this process's cgroup and its ancestors, or 0 if there is
// none. This includes cgroup v2's memory.high, above which the kernel throttles a process instead
// of killing it.
func cgroupLimit(root fs.FS) int64 {
	group, found := FindCgroup(root)
	if !found {
		return 0
	}
	// Only cgroup v1 reports hierarchical_memory_limit. It includes the limits of ancestor cgroups
	// that aren't visible inside a container.
	_, inherited, _ := strings.Cut(readText(root, group.Dir+"/memory.stat"), "hierarchical_memory_limit ")
	least := parseLimit(inherited)
	for dir := group.Dir; ; dir = path.Dir(dir) {
		for _, file := range []string{group.LimitFile, "memory.high"} {
			least = min(least, parseLimit(readText(root, path.Join(dir, file))))
		}
		if len(dir) <= len(group.mount) {
			break
		}
	}
	if least >= unlimited {
		return 0
	}
	return least
}

// parseLimit parses the first line of text. Anything other than a positive number, such as "max",
// means unlimited.
func parseLimit(text string) int64 {
	line, _, _ := strings.Cut(text, "\n")
	limit, err := strconv.ParseInt(line, 10, 64)
	if err != nil || limit <= 0 {
		return unlimited
	}
	return limit
}

// readText returns the contents of the file at an absolute path, or "" if it can't be read, for
// example on systems other than Linux.
func readText(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	return string(content)
}
