package hostmemory

import (
	"runtime/debug"
	"testing"
	"testing/fstest"
)

func TestCgroupLimit(t *testing.T) {
	const (
		v1     = "37 36 0:33 / /cpu rw - cgroup cgroup rw,cpu\n40 36 0:36 / /v1 rw - cgroup cgroup rw,memory\n"
		v2     = "46 36 0:42 / /v2 rw shared:4 - cgroup2 cgroup2 rw\n"
		docker = `40 36 0:36 /a\134x2db /v1 ro - cgroup cgroup rw,memory` + "\n"
		none   = "9223372036854771712"
	)
	type files = map[string]string
	for name, c := range map[string]struct {
		cgroup, mounts string
		files          files
		want           int64
	}{
		"no cgroups":         {},
		"v2 in a container":  {"0::/\n", v2, files{"v2/memory.max": "5"}, 5},
		"v2 without a limit": {"0::/a\n", v2, files{"v2/a/memory.max": "max"}, 0},
		"v2 nested":          {"0::/a/b/c\n", v2, files{"v2/a/memory.max": "5", "v2/a/b/memory.max": "max", "v2/a/b/c/memory.max": "7"}, 5},
		"v2, only high":      {"0::/a\n", v2, files{"v2/a/memory.max": "max", "v2/a/memory.high": "5"}, 5},
		"v2, high above max": {"0::/a\n", v2, files{"v2/a/memory.max": "5", "v2/a/memory.high": "7"}, 5},
		"v2, a high parent":  {"0::/a/b\n", v2, files{"v2/a/memory.high": "5", "v2/a/b/memory.max": "7", "v2/a/b/memory.high": "max"}, 5},
		"outside":            {"0::/../a\n", v2, files{"v2/memory.max": "5", "a/memory.max": "5"}, 0},
		"v1 beside v2":       {"4:memory:/a:b\n0::/\n", v2 + v1, files{"v1/a:b/memory.limit_in_bytes": "5"}, 5},
		"v1 without a limit": {"4:memory:/\n", v1, files{"v1/memory.limit_in_bytes": none}, 0},
		"v1 in a container":  {`4:memory:/a\x2db`, docker, files{"v1/memory.limit_in_bytes": "5"}, 5},
		"v1 of another":      {`4:memory:/a\x2dbc`, docker, files{"v1/memory.limit_in_bytes": "5"}, 0},
		"v1, hidden parent":  {"4:memory:/\n", v1, files{"v1/memory.stat": "rss 1\nhierarchical_memory_limit 5\ntotal_rss 1"}, 5},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroup)}, "proc/self/mountinfo": {Data: []byte(c.mounts)}}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := cgroupLimit(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestReadKeepsTheLimitOfTheRuntime(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	for range 2 {
		if got := Read().Runtime; got != 1<<30 {
			t.Errorf("got %d", got)
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"67108864": 64 << 20, "64MiB": 64 << 20, "64Mi": 64 << 20, "64 mib": 64 << 20, "1.5GiB": 3 << 29,
		"64MB": 64e6, "64M": 64e6, "2g": 2e9, "100B": 100, "0": 0, "0.5": 1,
		"6.7108864e+07": 64 << 20, "64E6": 64e6, "512m": 512e6, "107374182400m": 107374183,
	} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "50%", "1,5GiB", "1.2.3M", "64Mbit", "64iB", "NaN", "9999999TiB", "1e", "1e999", "0x1p26", "Inf"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("%q: got %d", text, got)
		}
	}
}
