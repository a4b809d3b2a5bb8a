package overlay

// Release is the Go release that the edits were written for. They also apply to the other patch
// releases of its version.
const Release = "go1.27.5"

// edits connect Go's source with the files in _goroot. The keys are package directories.
var edits = map[string][]edit{
	"runtime": {
		// The bubble has its own run queue.
		prologue{"runqput", "if replayPut(gp) { return }"},
		prologue{"globrunqput", "if replayPut(gp) { return }"},
		prologue{"findRunnable", "if next := replayPick(); next != nil { return next, false, false }"},
		// Real time preempts no goroutine, and takes no processor away from a system call.
		prologue{"retake", "if true { return 0 }"},
		redirect{"synctestRun", "gopark", "replayParkRoot"},
		prologue{"internal_weak_runtime_registerWeakPointer", "replayKeep(p)"},

		prologue{"chansend", "ReplaySwitch()"},
		prologue{"chanrecv", "ReplaySwitch()"},
		prologue{"closechan", "ReplaySwitch()"},
		prologue{"selectgo", "ReplaySwitch()"},

		prologue{"rand", "if stream := replayOwnStream(); stream != nil { return stream.next() }"},
		redirect{"selectgo", "cheaprandn", "replaySelectOrder"},
		// A select statement starts the timers of its channels in the order of their sort keys.
		field{"hchan", "replayOrder uintptr"},
		prologue{"hchan.sortkey", "if true { return replayChannelOrder(c) }"},
		redirect{"timer.maybeAdd", "cheaprand", "replayTimerOrder"},
		// A mutex changes its order of waiters when one has waited for a millisecond.
		prologue{"internal_sync_nanotime", "if bubble := getg().bubble; bubble != nil { return bubble.now }"},
	},
	"internal/runtime/maps": {
		prologue{"AlgInit", "if true { replayFixHashes(); return }"},
		redirectMethod{"Hasher", "replayHash"},
		// These functions bypass the map's Hasher, and their keys can be pointers.
		redirect{"runtime_mapaccess2_fast64", "memHash64Fallback", "replayHasher{typ}.hash64"},
		redirect{"runtime_mapassign_fast64ptr", "memHash64Fallback", "replayHasher{typ}.hash64"},
		redirect{"runtime_mapaccess2_fast32", "memHash32Fallback", "replayHasher{typ}.hash32"},
		redirect{"runtime_mapassign_fast32ptr", "memHash32Fallback", "replayHasher{typ}.hash32"},
	},
	"sync": {
		prologue{"Mutex.Lock", "replaySwitch()"}, // RWMutex.Lock begins with this call
		prologue{"RWMutex.RLock", "replaySwitch()"},
		prologue{"poolCleanup", "if true { replayKeepPools(); return }"},
	},
	"crypto/internal/sysrand": {
		prologue{"Read", "if true { replayRead(b); return }"},
	},
}
