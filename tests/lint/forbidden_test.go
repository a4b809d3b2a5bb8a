package lint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// repository is the root directory of the module.
var repository = os.DirFS("../..")

// forbidden lists APIs that the library must not use, or may use only in certain files. The numbers
// refer to the reasons in docs/contributing/hazards.md.
var forbidden = []struct {
	hazards string
	name    string   // a selector's name, or "package.Name"
	only    []string // the files that may use the name
}{
	{"1, 2", "VerifyLeader", nil},
	{"3", "RestoreCommittedLogs", nil},
	{"5", "BootstrapCluster", []string{"internal/replica/replica.go"}},
	{"5, 27", "RecoverCluster", nil},
	{"9", "raft.NewInmemStore", nil}, // Raft must use the stores of package replica
	// The request for a vote has a field of this name.
	{"11", "LeadershipTransfer", []string{"internal/replica/refusedvotes.go", "internal/replica/timeouts.go"}},
	{"11", "LeadershipTransferToServer", []string{"internal/membership/transfer.go"}},
	{"13", "NotifyCh", nil},
	{"15", "raft.NewInmemSnapshotStore", nil}, // exposes incomplete snapshots
	{"16", "AddPeer", nil},                    // these take no index
	{"16", "RemovePeer", nil},
	{"20", "raft.NewTCPTransport", nil}, // its connections do not identify the peer
	{"20", "raft.NewTCPTransportWithConfig", nil},
	{"22", "msgpack.Unmarshal", nil},
	{"22", "DecodeInterface", nil},
	{"22", "DecodeInterfaceLoose", nil},
	{"22", "DecodeMap", nil},
	{"22", "DecodeSlice", nil},
	{"22", "DecodeTypedMap", nil},
	{"22", "DecodeUntypedMap", nil},
	{"25", "MockNetwork", nil},
	{"25", "memberlist.NewNetTransport", nil}, // opens sockets of its own
	{"27", "UserSnapshot", nil},
	{"one port", "net.Listen", nil},
	{"one port", "net.ListenPacket", []string{"internal/transport/mux/network.go"}},
	{"one port", "net.ListenTCP", nil},
	{"one port", "net.ListenUDP", nil},
	{"one port", "net.ListenConfig", []string{"internal/transport/mux/network.go"}},
	{"one port", "net.Dialer", []string{"internal/transport/mux/network.go"}},
	// This call only queries the routing table and sends nothing.
	{"one port", "net.Dial", []string{"internal/transport/discovery/route.go"}},
	{"one port", "net.DialTimeout", nil},
	{"the application's process", "signal.Notify", []string{"cmd/distlock/run.go", "cmd/distlock/supervisor_unix.go"}},
	{"the application's process", "signal.NotifyContext", []string{"cluster.go"}},
	{"the application's process", "os.Stdout", []string{"cmd/distlock/main.go", "cmd/distlock-convert/main.go"}},
	{"the application's process", "os.Stderr", []string{"cmd/distlock/main.go", "cmd/distlock-convert/main.go"}},
	{"the application's process", "slog.Default", []string{"env.go"}}, // the user asks for it
}

func TestForbidden(t *testing.T) {
	found := make(map[string][]string) // where each name is used
	for path, file := range librarySources(t) {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				found[n.Sel.Name] = append(found[n.Sel.Name], path)
				if x, ok := n.X.(*ast.Ident); ok {
					name := x.Name + "." + n.Sel.Name
					found[name] = append(found[name], path)
				}
			case *ast.KeyValueExpr:
				if k, ok := n.Key.(*ast.Ident); ok {
					found[k.Name] = append(found[k.Name], path)
				}
			}
			return true
		})
	}
	for _, rule := range forbidden {
		for _, path := range found[rule.name] {
			if !slices.Contains(rule.only, path) {
				t.Errorf("%s uses %s: see docs/contributing/hazards.md, %s", path, rule.name, rule.hazards)
			}
		}
		for _, path := range rule.only { // detect outdated rules
			if !slices.Contains(found[rule.name], path) {
				t.Errorf("%s does not use %s any more: the rule is out of date", path, rule.name)
			}
		}
	}
}

// Every change of the Raft configuration passes the index of the configuration that it was planned
// on. With index 0 Raft skips that check, and two changes planned on the same state could both
// succeed.
func TestMembershipChangesAreChecked(t *testing.T) {
	// prevIndex maps each method to the position of its index argument.
	prevIndex := map[string]int{"AddVoter": 2, "AddNonvoter": 2, "RemoveServer": 1, "DemoteVoter": 1}
	calls := 0
	for path, file := range librarySources(t) {
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			sel, ok := call.Fun.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			at, ok := prevIndex[sel.Sel.Name]
			if !ok || len(call.Args) <= at {
				return true
			}
			calls++
			if arg, ok := call.Args[at].(*ast.SelectorExpr); !ok || arg.Sel.Name != "Index" {
				t.Errorf("%s: %s without the index of the configuration that was planned on", path, sel.Sel.Name)
			}
			return true
		})
	}
	if calls < 3 {
		t.Errorf("only %d changes found: this test looks in the wrong place", calls)
	}
}

// librarySources parses the library's non-test files and returns them by path.
func librarySources(t *testing.T) map[string]*ast.File {
	t.Helper()
	files := make(map[string]*ast.File)
	set := token.NewFileSet()
	err := fs.WalkDir(repository, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == "examples" || path == "contrib/kubewitness/example" || path == "tools" || path == "tests" || path == "internal/harness" || path == "bench" || path == "internal/sim/simnet" || path == "internal/sim/subprocess" || path == ".git"):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(set, path, readText(t, path), 0)
		files[path] = file
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < 50 {
		t.Fatalf("only %d files: this test looks in the wrong place", len(files))
	}
	return files
}

// logKeys are the keys allowed in records above debug level, besides "distlock". Dashboards and
// alerts rely on them.
var logKeys = []string{"member", "addr", "leader", "members", "missing", "voters", "locks", "key", "fence", "took", "reason", "error", "pause", "tick", "cause", "operator", "caller"}

func TestLogKeys(t *testing.T) {
	found := 0
	for path, file := range librarySources(t) {
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			f, ok := call.Fun.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			if x, _ := f.X.(*ast.Ident); x != nil && x.Name == "http" || !slices.Contains([]string{"Info", "Warn", "Error"}, f.Sel.Name) {
				return true
			}
			for i := 1; i < len(call.Args); i += 2 {
				key, _ := call.Args[i].(*ast.BasicLit)
				if found++; key == nil || !slices.Contains(logKeys, strings.Trim(key.Value, `"`)) {
					t.Errorf("%s: %s has the key %v; it must be one of %q", path, f.Sel.Name, call.Args[i], logKeys)
				}
			}
			return true
		})
	}
	if found == 0 {
		t.Error("no log records found")
	}
}
